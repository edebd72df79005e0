//  Sends databases with the peer transport. A pinned database is a committed state that stays open
//  for reading during the transfer.

import EtcdBackend
package import EtcdReplica
package import EtcdTransport
package import Raft

extension PeerTransport {
    /// Sends Raft messages. Each snapshot message is sent with the database that the apply role has
    /// pinned for it.
    package func send(_ messages: [Message], databases: SnapshotDatabases) {
        guard messages.contains(where: { $0.kind == .snapshot }) else { return send(messages) }
        send(messages.filter { $0.kind != .snapshot })
        for message in messages where message.kind == .snapshot {
            let database = databases.take(for: message.to)
            sendSnapshot(message, database: database.map { SnapshotImage(pinned: $0) })
        }
    }

    /// Sends the current database to a member with corrupted data that has asked for it with
    /// `token`.
    package func deliverDatabase(to id: MemberID, token: String, from member: MemberQueries)
        async throws(DatabaseDelivery.Failure)
    {
        try await deliverDatabase(to: id, token: token) {
            await member.database().map { SnapshotImage(pinned: $0.pinned) }
        }
    }
}

private struct SnapshotImage: DatabaseImage {
    let pinned: BackendSnapshot

    var imageBytes: Int { pinned.imageBytes }

    func readImage(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws -> Int {
        try pinned.readImage(at: offset, into: buffer)
    }
}
