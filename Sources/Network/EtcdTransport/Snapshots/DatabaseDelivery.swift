//  Sends a database to a member whose data is corrupted, outside of Raft (Admission.md).

import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdMembership
package import NIOCore
import NIOHTTP1
import NIOPosix
package import Raft
import RuntimeCore

/// The protocol by which a member obtains a peer's database. The member sends a request, and the
/// peer posts the database to the peer URL that the cluster has for that member, as it does with a
/// snapshot. So an attacker who sends the request receives nothing.
package enum DatabaseDelivery {
    /// The path of the request, followed by the ID of the member that asks. The peer responds after
    /// it has posted the database to `deliveryPath`.
    package static let requestPath = "/members/database/"
    package static let deliveryPath = "/members/database"
    /// A header with a random number that is the same in the request and in the delivery, so that
    /// an attacker cannot deliver a database either.
    package static let tokenHeader = "X-Etcd-Swift-Token"

    package struct Failure: Error, CustomStringConvertible {
        package let description: String

        package init(description: String) { self.description = description }
    }
}

extension PeerTransport {
    /// Posts a database to the peer URLs that the cluster has for a member, until one URL accepts
    /// it.
    ///
    /// - Parameter image: returns the database; called only if the transfer can begin.
    package func deliverDatabase(
        to id: MemberID, token: String, image: () async -> (any DatabaseImage)?
    ) async throws(DatabaseDelivery.Failure) {
        guard let loop = peer(id)?.context.loop, let urls = members.member(id)?.peerURLs else {
            throw DatabaseDelivery.Failure(description: "\(id) is not a peer of this member")
        }
        // An attacker must not be able to keep this member busy with commits and transfers.
        guard activeSince(id) == nil, deliveries.withLock({ $0.insert(id).inserted }) else {
            throw DatabaseDelivery.Failure(
                description: "member \(id) is running, or is already receiving a database")
        }
        defer { deliveries.withLock { _ = $0.remove(id) } }
        guard let image = await image() else {
            throw DatabaseDelivery.Failure(description: "the peer cannot open its database now")
        }
        var problems: [String] = []
        for url in urls {
            let request = HTTPClientRequest(
                method: "POST", origin: url, target: DatabaseDelivery.deliveryPath,
                headers: [DatabaseDelivery.tokenHeader: token])
            let posted = loop.flatSubmit { [client, snapshots] in
                let body = SnapshotBody(
                    nil, image: image, background: snapshots.background, loop: loop)
                return client.upload(
                    request, length: body.length, body: body, on: loop,
                    stallTimeout: snapshots.stallTimeout,
                    responseTimeout: snapshots.responseTimeout(bytes: body.length),
                    maximumBody: 4_096
                ).response
            }
            do {
                let response = try await posted.get()
                if response.status == 204 { return }
                problems.append("\(url): \(String(buffer: response.body))")
            } catch {
                problems.append("\(url): \(error)")
            }
        }
        throw DatabaseDelivery.Failure(description: problems.joined(separator: "; "))
    }
}

/// Stores a delivered database under the snapshot index 0, and responds when the file is durable.
/// Use on the event loop of its request only.
package final class DatabaseReceiver: HTTPBodySink {
    private let responder: any HTTPResponder
    /// `nil` when the request has ended.
    private var writer: SnapshotWriter?

    package init(files: any SnapshotFiles, responder: any HTTPResponder) {
        self.responder = responder
        writer = SnapshotWriter(files: files, background: .singleton, loop: responder.eventLoop)
    }

    package func receive(_ chunk: ByteBuffer) -> EventLoopFuture<Void> {
        guard let writer else { return responder.eventLoop.makeSucceededVoidFuture() }
        let accepted = writer.write(chunk)
        accepted.assumeIsolated().whenFailure { self.reject($0) }
        return accepted
    }

    package func complete() {
        guard let writer = writer.take() else { return }
        writer.commit(index: 0).assumeIsolated().whenComplete { result in
            guard case .failure(let error) = result else {
                return self.responder.respond(status: 204, headers: [:], body: ByteBuffer())
            }
            self.writer = writer
            self.reject(error)
        }
    }

    package func fail(_ error: any Error) { writer.take()?.discard() }

    private func reject(_ error: any Error) {
        guard let writer = writer.take() else { return }
        writer.discard()
        responder.respond(status: 500, headers: [:], body: ByteBuffer(string: "\(error)"))
    }
}
