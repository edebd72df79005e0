//  A cluster with one member of three, and all its data.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct QuorumRecoveryTests {
    private let place: ToolDirectory
    private let local = ToolDirectory.local.id

    init() throws { place = ToolDirectory() }

    private func changes(after index: UInt64) throws -> [ConfChange] {
        let opened = try Bootstrap.open(place.data, in: place.files)
        defer { opened.wal.close() }
        #expect(opened.hardState.commit == opened.entries.last?.index)
        return try opened.entries.filter { $0.index.rawValue > index && $0.kind == .confChange }
            .map { try ConfChange(decoding: $0.data) }
    }

    @Test("All entries are kept and committed, and the other members are removed")
    func keepsAll() throws {
        try place.makeMember(entries: 10, commit: 8)
        try place.makeDatabase(place.data.database, keys: 1, applied: 7)
        let lines = try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        let changes = try changes(after: 13)
        #expect(changes.map(\.kind) == [.removeNode, .removeNode])
        #expect(changes.map(\.node) == ToolDirectory.initialMembers.dropFirst().map(\.id))
        #expect(lines.contains { $0.contains("5 of them, after entry 8") })
        #expect(lines.contains("member \(local) is the only member of its cluster"))
        #expect(try DataDirectoryInspection(place.data).findings.isEmpty)
    }

    @Test("A backup whose snapshot has another member ID elects a leader")
    func backup() throws {
        let original = Member(id: MemberID(0xDEAD), peerURLs: ToolDirectory.local.peerURLs)
        try place.files.createDirectory(place.data.snapshots, permissions: 0o700)
        try place.makeDatabase(place.data.database, keys: 1)
        try Bootstrap.restore(
            place.data, in: place.files, localID: local, initialMembers: [original],
            revisionBump: 0)
        var opened = try Bootstrap.open(place.data, in: place.files)
        defer { opened.wal.close() }
        let result = try Bootstrap.forceNewCluster(
            &opened, applied: 1, peerURLs: original.peerURLs)
        #expect(result.removed == [original.id])

        // As in `ConsensusRole`.
        var cluster = Cluster(members: [original])
        var node = RawNode(
            configuration: RaftConfiguration(id: local), random: RandomSource(seed: 1),
            hardState: opened.hardState, snapshot: opened.snapshotMetadata,
            entries: opened.entries, applied: opened.snapshotMetadata.index)
        for _ in 0..<30 {
            node.tick()
            while node.hasReady {
                let ready = node.ready()
                node.persisted(ready.number)
                for entry in ready.committed {
                    if entry.kind == .confChange {
                        let change = try ConfChange(decoding: entry.data)
                        try apply(change, to: &cluster)
                        _ = node.applyConfChange(ConfChangeV2(change), at: entry.index)
                    }
                    node.applied(upTo: entry.index)
                }
            }
        }
        #expect(node.raftState == .leader)
        #expect(cluster.members == [Member(id: local, peerURLs: original.peerURLs)])
    }

    private func apply(_ change: ConfChange, to cluster: inout Cluster) throws {
        let context = try change.context.isEmpty ? nil : ConfChangeContext(json: change.context)
        try cluster.validate(change, context: context, maxLearners: 1)
        switch change.kind {
        case .addNode, .addLearnerNode: cluster.add(try #require(context).member)
        case .removeNode: cluster.remove(change.node)
        case .updateNode:
            cluster.setPeerURLs(try #require(context).member.peerURLs, of: change.node)
        }
    }

    @Test("A WAL that ends before the database is not changed")
    func databaseAhead() throws {
        try place.makeMember(entries: 10, commit: 8)
        var opened = try Bootstrap.open(place.data, in: place.files)
        let error = #expect(throws: BootstrapError.self) {
            try Bootstrap.forceNewCluster(&opened, applied: 15, peerURLs: [])
        }
        opened.wal.close()
        #expect(error?.description.contains("up to 15, but the WAL ends at 13") == true)
        let again = try Bootstrap.open(place.data, in: place.files)
        defer { again.wal.close() }
        #expect(again.entries.last?.index == 13)
    }

    @Test("A second recovery changes no membership")
    func again() throws {
        try place.makeMember(entries: 10, commit: 8)
        try place.makeDatabase(place.data.database, keys: 1)
        _ = try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        let lines = try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        #expect(!lines.contains { $0.hasPrefix("removed member") })
        #expect(try changes(after: 15).isEmpty)
    }

    @Test("New peer URLs are stored for the remaining member")
    func moves() throws {
        try place.makeMember(entries: 3, commit: 6)
        try place.makeDatabase(place.data.database, keys: 1)
        _ = try QuorumRecovery(directory: place.data, peerURLs: ["http://127.0.0.1:9"]).run()
        let last = try #require(try changes(after: 6).last)
        #expect(last.kind == .updateNode)
        #expect(last.node == local)
        #expect(try Member(json: last.context).peerURLs == ["http://127.0.0.1:9"])
    }

    @Test("A learner becomes a voter, because a cluster needs one")
    func learner() throws {
        try place.makeMember(
            entries: 6, commit: 9,
            changes: [
                5: ConfChange(id: 1, kind: .removeNode, node: local),
                6: ConfChange(
                    id: 2, kind: .addLearnerNode, node: local,
                    context: Bytes(ToolDirectory.local.json())),
            ])
        try place.makeDatabase(place.data.database, keys: 1)
        let lines = try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        // First, because Raft does not remove the last voter.
        let first = try #require(try changes(after: 9).first)
        #expect(first.kind == .addNode)
        #expect(try ConfChangeContext(json: first.context).isPromotion)
        #expect(lines.contains("member \(local) was a learner and is now a voting member"))
    }

    @Test("Members added by the Raft log are removed, and those removed by it are ignored")
    func followsChanges() throws {
        let added = Member(id: MemberID(0xADD), peerURLs: ["http://127.0.0.1:77"])
        let removed = ToolDirectory.initialMembers[1].id
        try place.makeMember(
            entries: 6, commit: 4,
            changes: [
                5: ConfChange(
                    id: 1, kind: .addNode, node: added.id, context: Bytes(added.json())),
                6: ConfChange(id: 2, kind: .removeNode, node: removed),
            ])
        try place.makeDatabase(place.data.database, keys: 1)
        _ = try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        #expect(
            try Set(changes(after: 9).map(\.node)) == [
                added.id, ToolDirectory.initialMembers[2].id,
            ])
    }

    @Test("A removed member is reported with the alternative")
    func removed() throws {
        try place.makeMember(
            entries: 3, commit: 6,
            changes: [5: ConfChange(id: 1, kind: .removeNode, node: local)])
        try place.makeDatabase(place.data.database, keys: 1)
        let error = #expect(throws: ToolError.self) {
            try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        }
        #expect(error?.message.contains("was removed from its cluster") == true)
    }

    @Test("Only --force-new-cluster drops a removal that may not be committed")
    func perhapsRemoved() throws {
        try place.makeMember(
            entries: 3, commit: 4,
            changes: [5: ConfChange(id: 1, kind: .removeNode, node: local)])
        try place.makeDatabase(place.data.database, keys: 1)
        let error = #expect(throws: ToolError.self) {
            try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        }
        #expect(error?.message.contains("entry 5 removes member \(local)") == true)
        #expect(error?.message.contains("--force-new-cluster") == true)
        #expect(try DataDirectoryInspection(place.data).log?.lastIndex == 6)
        var opened = try Bootstrap.open(place.data, in: place.files)
        _ = try Bootstrap.forceNewCluster(&opened, applied: 3, peerURLs: [])
        opened.wal.close()
        #expect(!(try changes(after: 4).contains { $0.node == local }))
    }

    @Test("A corrupted directory is not changed")
    func corrupted() throws {
        try place.makeMember(entries: 40, commit: 43)
        try place.makeDatabase(place.data.database, keys: 1)
        let segment = try place.segments()[1]
        try place.corrupt(segment, at: 2000)
        let before = try place.bytes(segment)
        let error = #expect(throws: ToolError.self) {
            try QuorumRecovery(directory: place.data, peerURLs: nil).run()
        }
        #expect(error?.message.contains("corrupted: \(segment)") == true)
        #expect(error?.message.contains("Nothing was changed") == true)
        #expect(try place.bytes(segment) == before)
    }
}
