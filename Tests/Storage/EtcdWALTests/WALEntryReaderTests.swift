//  Reading committed entries from the WAL of a running member.

import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

/// An open WAL, and a reader of it.
private struct ReadBench {
    let fixture: WALFixture
    let wal: WAL
    var reader = WALEntryReader()

    init(segmentBytes: Int = 4_096) throws {
        fixture = WALFixture(segmentBytes: segmentBytes)
        wal = try fixture.create()
    }

    func append(_ entries: [Entry], _ state: HardState) throws {
        try wal.append(entries: entries, hardState: state, mustSync: true)
    }

    mutating func read(
        after: UInt64, through: UInt64, termMax: Term = Term(.max), bytesMax: Int = 1 << 20
    ) throws(WALEntryReader.Failure) -> StoredEntries {
        let log = DurableWAL(wal, Snapshotter(fileSystem: fixture.disk, directory: "/snap"))
        let request = EntriesRequest(
            member: 2, after: LogIndex(after), termMax: termMax, through: LogIndex(through),
            bytesMax: bytesMax)
        return try reader.read(request, from: log, in: fixture.disk)
    }
}

@Suite("Reading entries for a follower", .oneAtATime)
struct WALEntryReaderTests {
    @Test("only the entries of the Raft log are read, whatever was overwritten", arguments: 0..<40)
    func model(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let scale = seed.isMultiple(of: 8) ? 100 : 1
        var bench = try ReadBench(segmentBytes: 4_096 * scale)
        // The Raft log after `base`, which is the last received snapshot.
        var (base, log) = (entry(0, term: 0), [Entry]())
        var (term, commit) = (UInt64(1), UInt64(0))
        var last: UInt64 { log.last?.index.rawValue ?? base.index.rawValue }
        for _ in 0..<120 {
            switch random.below(12) {
            case 0, 1:
                term += 1
                log.removeLast(random.below(Int(last - commit) + 1))
            case 2 where random.oneIn(4):
                // The snapshot may lie among the uncommitted entries, or beyond them.
                term += 1
                commit += UInt64(1 + random.below(8))
                base = entry(commit, term: term)
                log = []
                try bench.wal.saveSnapshot(WALSnapshot(index: base.index, term: base.term))
            case 3:
                guard let own = log.first(where: { $0.index.rawValue == commit }) else { break }
                try bench.wal.saveSnapshot(WALSnapshot(index: own.index, term: own.term))
            case 4...7: commit += UInt64(random.below(Int(last - commit) + 1))
            default: break
            }
            let added = entries(
                last + 1...last + UInt64(1 + random.below(5)), term: term,
                bytes: random.below(400) * scale / 8)
            log += added
            try bench.append(added, state(term, commit: commit))
            let first = max(1, base.index.rawValue)
            guard commit > first else { continue }
            let after = first + UInt64(random.below(Int(commit - first)))
            let read = try bench.read(
                after: after, through: commit, bytesMax: random.below(2_000) * scale)
            let all = [base] + log.prefix { $0.index.rawValue <= commit }
            let place = Int(after - base.index.rawValue)
            #expect(read.previousTerm == all[place].term)
            #expect(read.entries == Array(all[(place + 1)...].prefix(read.entries.count)))
        }
    }

    @Test("a read ends at its size, but has at least one entry, and tells how much follows")
    func sizes() throws {
        var bench = try ReadBench(segmentBytes: 1 << 20)
        try bench.append(entries(1...100, bytes: 984), state(1, commit: 0))
        // The commit index need not be durable.
        #expect(try bench.read(after: 1, through: 100, bytesMax: 3_500).entries.count == 3)
        #expect(try bench.read(after: 90, through: 100, bytesMax: 1).entries.count == 1)
        #expect((9_840...10_400).contains(bench.reader.remainingBytes))
        #expect(try bench.read(after: 90, through: 92).entries.map(\.index) == [91, 92])
    }

    @Test("a read begins before the terms that the follower cannot have")
    func termMax() throws {
        var bench = try ReadBench()
        for index in UInt64(1)...60 {
            let term: UInt64 = index <= 5 ? 2 : index <= 30 ? 4 : 5
            try bench.append([entry(index, term: term, bytes: 300)], state(term, commit: index))
        }
        let read = try bench.read(after: 50, through: 60, termMax: 3)
        #expect(read.previousTerm == 2 && read.entries.first?.index == 6)
    }

    @Test("entries are missing once they are purged, or replaced by a received snapshot")
    func missing() throws {
        var bench = try ReadBench()
        for index in UInt64(1)...4 {
            try bench.append([entry(index, bytes: 5_000)], state(1, commit: index))
        }
        bench.wal.releaseSegments(upTo: 4)
        #expect(try bench.wal.purge(keeping: 1, entriesFrom: [2, 4]).count == 1)
        #expect(throws: WALEntryReader.Failure.missing) { try bench.read(after: 1, through: 4) }
        #expect(try bench.read(after: 2, through: 4).entries.first?.index == 3)
        try bench.append(entries(5...9), state(1, commit: 4))
        try bench.wal.saveSnapshot(WALSnapshot(index: 7, term: 2))
        try bench.append([], state(2, commit: 7))
        try bench.append([entry(8, term: 2)], state(2, commit: 8))
        for after in UInt64(4)...6 {
            #expect(throws: WALEntryReader.Failure.missing) {
                try bench.read(after: after, through: 8)
            }
        }
        #expect(try bench.read(after: 7, through: 8).entries == [entry(8, term: 2)])
    }

    @Test("no flipped bit changes an entry that is read")
    func corruption() throws {
        var bench = try ReadBench()
        let log = entries(1...3, term: 2, bytes: 4)
        for entry in log {
            try bench.append([entry], state(2, commit: entry.index.rawValue, vote: 0xA1B2_C3D4))
        }
        let intact = bench.fixture.tail
        var failures = 0
        for bit in 0..<8 * frameOffsets(intact).last! {
            bench.fixture.tail = intact
            bench.fixture.tail[bit / 8] ^= 1 << (bit % 8)
            bench.reader = WALEntryReader()
            guard let read = try? bench.read(after: 1, through: 3) else {
                failures += 1
                continue
            }
            #expect(read.previousTerm == 2 && read.entries == Array(log[1...]), "bit \(bit)")
        }
        #expect(failures > 1_000)
    }
}
