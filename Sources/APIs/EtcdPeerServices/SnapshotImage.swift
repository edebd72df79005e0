//  Sends databases with the peer transport. A pinned database is a committed state that stays open
//  for reading during the transfer.

import EtcdBackend
import EtcdProto
package import EtcdReplica
package import EtcdTransport
package import Raft

extension PeerTransport {
    /// Sends Raft messages. Each snapshot message is sent with the database that the apply role has
    /// pinned for it.
    package func send(_ messages: [Message], databases: SnapshotDatabases) {
        func hasDatabase(_ message: Message) -> Bool {
            message.kind == .snapshot && !message.carriesV2Keys
        }
        guard messages.contains(where: hasDatabase) else { return send(messages) }
        send(messages.filter { !hasDatabase($0) })
        for message in messages where hasDatabase(message) {
            let image = databases.take(for: message).map {
                SnapshotImage(pinned: $0) { [peer = message.to] count, isComplete in
                    databases.noteSent(count, to: peer, isComplete: isComplete)
                }
            }
            sendSnapshot(message, database: image)
        }
    }

    /// Sends the current database to a member with corrupted data that has asked for it with
    /// `token`.
    package func deliverDatabase(to id: MemberID, token: String, from member: MemberQueries)
        async throws(DatabaseDelivery.Failure)
    {
        guard member.mayGiveData else {
            throw DatabaseDelivery.Failure(description: "its data differs from the majority")
        }
        try await deliverDatabase(to: id, token: token) {
            await member.database().map { SnapshotImage(pinned: $0.pinned) }
        }
    }
}

private struct SnapshotImage: DatabaseImage {
    let pinned: BackendSnapshot
    /// Called after each read, with its size, and whether it has reached the end.
    var onRead: @Sendable (Int, Bool) -> Void = { _, _ in }

    var imageBytes: Int { pinned.imageBytes }

    func readImage(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws -> Int {
        let count = try pinned.readImage(at: offset, into: buffer)
        onRead(count, offset + count == imageBytes)
        return count
    }
}
