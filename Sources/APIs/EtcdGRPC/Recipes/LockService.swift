//  The Lock service: locks as in etcd's client library, run by the server (Protocol/grpc-v3.md 14).

import EtcdProto
package import EtcdRequests
import EtcdStateMachine
import RuntimeCore

package enum LockService {
    private static let service = "v3lockpb.Lock"

    package static func methods(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "Lock", gateway: "/v3/lock/lock") {
                (request: LockRequest, call: ServerCall<LockResponse>) in
                lock(request, RecipeSession(call, handler))
            },
            .unary(service, "Unlock", gateway: "/v3/lock/unlock") {
                (request: UnlockRequest, call: ServerCall<UnlockResponse>) in
                let session = RecipeSession(call, handler)
                session.delete(request.key) { response in
                    session.respond(UnlockResponse(header: response.header))
                }
            },
        ]
    }

    /// Returns the transaction that creates the client's key in the lock's queue, and reads the key
    /// of the lock's owner.
    static func acquisition(_ key: RecipeKey) -> TxnRequest {
        let owner = RequestOp(request: .range(RecipeKey.oldest(under: key.prefix)))
        return key.acquisition(value: .empty, also: [owner])
    }

    private static func lock(_ request: LockRequest, _ session: RecipeSession<LockResponse>) {
        session.lease(request.lease) { lease in
            let key = RecipeKey(name: request.name, lease: lease)
            session.txn(acquisition(key)) { response in
                guard let place = RecipePlace(key, response) else {
                    return session.fail(.unknownMethod)
                }
                let owner = response.found(at: 1)
                if owner == nil || owner?.createRevision == place.createRevision {
                    return session.respond(LockResponse(header: place.header, key: key.key))
                }
                wait(place, session)
            }
        }
    }

    /// Waits until the client holds the lock. If the wait fails, deletes the key that holds the
    /// client's place in the queue.
    private static func wait(_ place: RecipePlace, _ session: RecipeSession<LockResponse>) {
        let key = place.key.key
        session.onEnd = { [unowned session] _ in
            session.discard { handler, context, address in
                _ = handler.kv.deleteRange(
                    DeleteRangeRequest(key: key), context: context, address: address)
            }
        }
        session.waitForPredecessors(of: place) {
            // The lease may have expired during the wait.
            session.range(RangeRequest(key: key)) { response in
                guard response.kvs.isEmpty else {
                    return session.respond(LockResponse(header: response.header, key: key))
                }
                session.onEnd = nil
                session.fail("mutex: session is expired")
            }
        }
    }
}
