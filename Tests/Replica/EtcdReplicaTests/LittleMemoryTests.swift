//  A member with little memory: what it refuses, and what it reads of its WAL at a start.

import EtcdAuth
import EtcdLease
import EtcdMVCC
import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("A member with little memory", .oneAtATime)
struct LittleMemoryTests {
    /// A unit of these shares has 4 KiB, and stored data may take 64 KiB.
    private static let memory = MemoryShares(memoryBytes: 256 << 10)

    enum Data: CaseIterable { case keys, longKeys, leases, attachedKeys, roles, v2Keys }

    private let disk = SimulatedDisk()

    @Test("it refuses growth, and accepts it again after a delete", arguments: Data.allCases)
    func refusal(of data: Data) throws {
        var member = try RunningMember(on: disk, memory: Self.memory)
        member.run(milliseconds: 200)
        if data == .attachedKeys { _ = member.add(.leases, 0) }
        var count = 0
        while count < 2_000, member.add(data, count) == nil { count += 1 }
        let stored = member.v3.views.memory
        #expect(stored.isFull && stored.usedBytes < stored.limit + 2 * 4_096)
        for other in Data.allCases { #expect(member.add(other, 9_999) == .databaseSpaceExceeded) }
        if data == .v2Keys { #expect(member.add(data, 0) == nil, "an overwrite does not grow") }

        member.stop()
        member = try RunningMember(on: disk, at: 100, memory: Self.memory)
        member.run(milliseconds: 10_000)
        #expect(member.v3.alarms.isOutOfSpace && member.v3.alarms.withoutMemory == [1])

        member.delete(data, count)
        member.run(milliseconds: 12_000)
        #expect(!member.v3.alarms.isOutOfSpace && member.v3.alarms.withoutMemory == [])
        #expect(member.add(.keys, 0) == nil && member.add(.v2Keys, 0) == nil)
    }

    @Test("the alarm of another member stops v2 keys only if its cause is the memory")
    func alarmOfAnother() throws {
        let member = try RunningMember(on: disk)
        member.run(milliseconds: 200)
        for lacksMemory in [false, true] {
            let alarm = member.v3.alarms.noSpaceRequest(of: 2, lacksMemory: lacksMemory)
            member.handler.proposer.proposeAlarm(try #require(alarm))
            member.run()
            #expect((member.add(.v2Keys, lacksMemory ? 1 : 2) != nil) == lacksMemory)
        }
    }

    /// Leaves a WAL of 100 KB with all entries, and no database.
    private func writeLongWAL() throws {
        let member = try RunningMember(on: disk)
        member.run(milliseconds: 200)
        try member.put(0..<400)
        member.stop()
        try disk.remove(RunningMember.directory.database)
    }

    @Test("a start holds only a few pieces of the WAL at a time")
    func replay() throws {
        try writeLongWAL()
        let opened = try Bootstrap.open(
            RunningMember.directory, in: disk, keeping: .forStart(Self.memory))
        #expect(opened.entries.reduce(0) { $0 + $1.data.count } < 2 * Self.memory.logCacheBytes)
        opened.wal.close()

        let member = try RunningMember(on: disk, at: 100, memory: Self.memory)
        var peak = 0
        member.onConsensusOutput = { output in
            guard case .apply(let entries) = output else { return }
            peak = max(peak, entries.reduce(0) { $0 + $1.data.count })
        }
        member.run(milliseconds: 200)
        #expect(member.keyCount == 400 && peak <= 2 * Self.memory.unappliedBytes)
    }

    @Test("a member stops if a piece cannot be read again")
    func corruptedPiece() throws {
        try writeLongWAL()
        let member = try RunningMember(on: disk, at: 100, memory: Self.memory)
        disk.flip("value-200-", in: disk.segments)
        member.run(milliseconds: 200)
        #expect(member.keyCount <= 200)
        #expect(member.events.messages.contains { "\($0)".contains("WAL cannot be replayed") })
    }
}

extension RunningMember {
    private var address: ReplyAddress { ReplyAddress(port: replies, token: 0) }

    /// Stores one more item, and returns the error if the member refuses that.
    fileprivate func add(_ data: LittleMemoryTests.Data, _ number: Int) -> ServerError? {
        defer { run() }
        let (context, name) = (CallContext(), "k\(number)")
        let result =
            switch data {
            case .keys, .longKeys, .attachedKeys:
                handler.kv.put(
                    PutRequest(
                        key: Bytes(
                            name + String(repeating: "-", count: data == .longKeys ? 900 : 0)),
                        lease: data == .attachedKeys ? 1 : 0), context: context, address: address)
            case .leases:
                handler.leases.grant(
                    LeaseGrantRequest(ttl: 1_000, id: Int64(number + 1)), context: context,
                    address: address)
            case .roles:
                handler.auth.propose(
                    .authRoleAdd(AuthRoleAddRequest(name: name)), context: context, address: address
                )
            case .v2Keys:
                handler.v2.propose(
                    V2Request(method: .put, path: Bytes("/1/all/\(name)"), value: Bytes("value")),
                    address: address)
            }
        if case .failure(let error) = result { return error }
        return nil
    }

    /// Deletes all items, and compacts.
    fileprivate func delete(_ data: LittleMemoryTests.Data, _ count: Int) {
        let context = CallContext()
        switch data {
        case .keys, .longKeys:
            let all = DeleteRangeRequest(key: Bytes("k"), rangeEnd: Bytes("l"))
            _ = handler.kv.deleteRange(all, context: context, address: address)
        case .leases, .attachedKeys:
            for id in v3.lessor.leases() {
                _ = handler.leases.revoke(
                    LeaseRevokeRequest(id: id), context: context, address: address)
                run()
            }
        case .roles:
            for number in 0..<count {
                let request = AuthRoleDeleteRequest(role: "k\(number)")
                _ = handler.auth.propose(
                    .authRoleDelete(request), context: context, address: address)
                run()
            }
        case .v2Keys:
            let all = V2Request(method: .delete, path: Bytes("/1/all"), recursive: true)
            _ = handler.v2.propose(all, address: address)
        }
        run()
        let compaction = CompactionRequest(revision: v3.store.reader.currentRevision)
        _ = handler.kv.compact(compaction, context: context, address: address)
    }
}
