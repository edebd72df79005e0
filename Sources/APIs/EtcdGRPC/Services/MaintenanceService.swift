//  The Maintenance service: status, alarms, hashes, defragmentation and database snapshots.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import Raft
package import RuntimeCore

package enum MaintenanceService {
    private static let service = "etcdserverpb.Maintenance"

    package static func methods(
        _ handler: RequestHandler, background: any BackgroundPool
    ) -> [MethodDescriptor] {
        var status = MethodDescriptor.unary(service, "Status", gateway: "/v3/maintenance/status") {
            (_: StatusRequest, call: ServerCall<StatusResponse>) in
            if let rejection = handler.access.denial(.user, call.context) {
                return call.fail(rejection)
            }
            call.respond(handler.maintenance.statusResponse())
        }
        status.isForLearners = true
        var snapshot = MethodDescriptor.serverStreaming(
            service, "Snapshot", gateway: "/v3/maintenance/snapshot"
        ) { (_: SnapshotRequest, call: ServerCall<SnapshotResponse>) in
            self.snapshot(call, handler, background)
        }
        snapshot.isForLearners = true
        return [status, snapshot] + alarms(handler) + [
            .unary(service, "Defragment", gateway: "/v3/maintenance/defragment") {
                (_: DefragmentRequest, call: ServerCall<DefragmentResponse>) in
                guard isAllowed(call, handler) else { return }
                call.waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
                    handler.maintenance.defragment(address: address)
                } then: { reply in
                    guard case .v3(.success(.defragment(let response))) = reply else {
                        return call.fail(.unknownMethod)
                    }
                    call.respond(response)
                }
            },
            .unary(service, "Hash", gateway: "/v3/maintenance/hash") {
                (_: HashRequest, call: ServerCall<HashResponse>) in
                guard isAllowed(call, handler) else { return }
                call.waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
                    handler.maintenance.hash(address: address)
                } then: { reply in
                    guard case .v3(.success(.hash(let response))) = reply else {
                        return call.fail(.unknownMethod)
                    }
                    call.respond(response)
                }
            },
            .unary(service, "HashKV", gateway: "/v3/maintenance/hashkv") {
                (request: HashKVRequest, call: ServerCall<HashKVResponse>) in
                guard isAllowed(call, handler) else { return }
                call.waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
                    handler.maintenance.hashKV(request, address: address)
                } then: { reply in
                    guard case .v3(.success(.hashKV(let response))) = reply else {
                        return call.fail(.unknownMethod)
                    }
                    call.respond(response)
                }
            },
        ]
    }

    private static func alarms(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "Alarm", gateway: "/v3/maintenance/alarm") {
                (request: AlarmRequest, call: ServerCall<AlarmResponse>) in
                let rejection =
                    request.action == .get
                    ? handler.access.denial(.user, call.context)
                    : handler.access.denial(.administrator, call.context)
                if let rejection { return call.fail(rejection) }
                call.waitForResult(
                    on: handler,
                    { handler.maintenance.alarm(request, context: call.context, address: $0) },
                    response: { if case .alarm(let response) = $0 { response } else { nil } })
            },
            .unary(service, "MoveLeader", gateway: "/v3/maintenance/transfer-leadership") {
                (request: MoveLeaderRequest, call: ServerCall<MoveLeaderResponse>) in
                guard isAllowed(call, handler) else { return }
                if let rejection = handler.maintenance.moveLeader(to: request.targetID) {
                    return call.fail(rejection)
                }
                LeadershipWait(call, handler, MemberID(request.targetID)).poll()
            },
            .unary(service, "Downgrade", gateway: "/v3/maintenance/downgrade") {
                (request: DowngradeRequest, call: ServerCall<DowngradeResponse>) in
                guard isAllowed(call, handler) else { return }
                downgrade(request, call, handler)
            },
        ]
    }

    private static func isAllowed<Response: ProtobufMessage>(
        _ call: ServerCall<Response>, _ handler: RequestHandler,
        _ requirement: Requirement = .administrator
    ) -> Bool {
        guard let rejection = handler.access.denial(requirement, call.context) else { return true }
        call.fail(rejection)
        return false
    }

    private static func downgrade(
        _ request: DowngradeRequest, _ call: ServerCall<DowngradeResponse>,
        _ handler: RequestHandler
    ) {
        call.waitToRead(on: handler, handler.versions.startDowngrade(request)) {
            switch handler.versions.checkDowngrade(request) {
            case .failure(let rejection): call.fail(rejection)
            case .success(let response) where !handler.versions.changesDowngrade(request):
                call.respond(response)
            case .success(let response):
                call.waitForResult(
                    on: handler,
                    { handler.versions.downgrade(request, context: call.context, address: $0) },
                    response: { if case .downgrade = $0 { response } else { nil } })
            }
        }
    }

    private static func snapshot(
        _ call: ServerCall<SnapshotResponse>, _ handler: RequestHandler,
        _ background: any BackgroundPool
    ) {
        guard isAllowed(call, handler, .database) else { return }
        if let error = handler.v2.backupError { return call.fail(error) }
        // No request timeout applies, because operators want a backup just when a disk is slow.
        call.waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
            handler.maintenance.openDatabase(address: address)
        } then: { reply in
            guard case .database(let database, _, _) = reply else {
                return call.fail(ServerError.unknownMethod)
            }
            // The database may be newer than an authentication that was enabled meanwhile.
            guard isAllowed(call, handler, .database) else { return }
            if let error = handler.v2.backupError { return call.fail(error) }
            DatabaseStream(
                call, database, version: handler.versions.storageVersionText, background,
                durations: handler.v3.metrics.databasesSent
            ).start()
        }
    }
}

/// Polls until the target of a leadership transfer leads. etcd polls at every heartbeat.
private final class LeadershipWait {
    private static let lookMilliseconds: Int64 = 10

    private let call: ServerCall<MoveLeaderResponse>
    private let handler: RequestHandler
    private let target: MemberID
    private let deadline: Instant

    init(
        _ call: ServerCall<MoveLeaderResponse>, _ handler: RequestHandler, _ target: MemberID
    ) {
        self.call = call
        self.handler = handler
        self.target = target
        deadline = handler.clock.monotonic().advanced(
            byMilliseconds: handler.requestTimeoutMilliseconds)
    }

    func poll() {
        guard call.isOpen else { return }
        if handler.status.leader == target { return call.respond(MoveLeaderResponse()) }
        if handler.clock.monotonic() >= deadline {
            return call.fail(ServerError.timeoutLeaderTransfer)
        }
        call.eventLoop.assumeIsolated().scheduleTask(
            in: .milliseconds(LeadershipWait.lookMilliseconds)
        ) { self.poll() }
    }
}
