//  Random writes and corrupted backup stores, through the code of `list --check`, `restore` and
//  `undo`.

import CommandLineParser
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdMVCC
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

/// A member with random writes, and an independent record of its keys.
private final class History {
    struct State {
        let time: WallTime
        var revision: Int64
        var keys: [Bytes: Bytes]
    }

    /// Small enough for segments of two entries, and for gaps after outages.
    private static let bufferBytes = 4_000

    let place = ToolDirectory()
    private(set) var member: ArchivingMember
    /// The state after each entry; the first is that of entry 1.
    private(set) var states: [State]
    /// Whether the last corruption was a changed bit in a backup.
    private(set) var hasCorruptedFile = false
    private var random: RandomSource

    init(seed: UInt64) async throws {
        random = RandomSource(seed: seed)
        member = try ArchivingMember(place, bufferBytes: Self.bufferBytes, idOffset: seed << 32)
        states = [State(time: member.now.wall, revision: 1, keys: [:])]
        try await member.backUp()
        for _ in 0..<20 {
            switch random.below(20) {
            case 0: member.isCutOff.toggle()
            case 1: for _ in 0..<20 { write() }
            case 2, 3:
                member = try ArchivingMember(place, bufferBytes: Self.bufferBytes, after: member)
            case 4...6: try await member.backUp()
            case 7...12: try await member.upload()
            default: for _ in 0...random.below(3) { write() }
            }
        }
    }

    private func write() {
        var (revision, keys) = (states[states.count - 1].revision, states[states.count - 1].keys)
        let (key, value) = (Bytes("k\(random.below(5))"), Bytes("\(random.next())"))
        switch random.below(8) {
        case 0: member.apply(.compaction(CompactionRequest(revision: revision)))
        case 1, 2:
            member.apply(.deleteRange(DeleteRangeRequest(key: key)))
            if keys.removeValue(forKey: key) != nil { revision += 1 }
        default:
            member.apply(.put(PutRequest(key: key, value: value)))
            keys[key] = value
            revision += 1
        }
        states.append(State(time: member.now.wall, revision: revision, keys: keys))
    }

    func paths() async throws -> [String] {
        let files = try await member.store.files() + member.store.archive(of: member.lineage.line)
        return files.map { "\(place.root)/store/\($0.name)" }
    }

    /// Deletes or corrupts files, or adds one of another cluster.
    func corrupt(with other: History) async throws {
        let (own, files) = (try await paths(), place.files)
        guard let path = own.randomElement(using: &random) else { return }
        let sameKind = try await other.paths().filter { $0.suffix(3) == path.suffix(3) }
        let foreign = sameKind.randomElement(using: &random) ?? path
        hasCorruptedFile = false
        switch random.below(5) {
        case 0: try files.remove(path)
        case 1: for old in own where old.hasSuffix(".seg") && old <= path { try files.remove(old) }
        case 2: try files.write(files.contents(of: foreign), to: path)
        case 3:
            let name = foreign.dropFirst(parentPath(of: foreign).count)
            try files.write(files.contents(of: foreign), to: parentPath(of: path) + name)
        default:
            var bytes = try files.contents(of: path)
            bytes[random.below(bytes.count)] ^= 1
            hasCorruptedFile = path.hasSuffix(".db")
            try files.write(bytes, to: path)
        }
    }

    // MARK: Commands

    private func invocation(_ words: [String], _ flags: [ToolFlag]) throws -> ToolInvocation {
        var invocation = ToolInvocation(program: "etcd-swift")
        try invocation.parse(words + ["--config-file", "/dev/null"], flags: flags, dialect: .cobra)
        return invocation
    }

    func list() async throws -> SnapshotList {
        try await SnapshotList(
            invocation([member.store.url, "--check"], SnapshotList.command.flags))
    }

    /// Returns the keys that `snapshot restore` gives; `nil` if it fails.
    func restore(_ flag: String, _ value: String) async throws -> [Bytes: Bytes]? {
        let path = "\(place.root)/restored.db"
        try? place.files.remove(path)
        let code = await RecoveryTools.run(
            program: "etcd-swift",
            arguments: [
                "snapshot", "restore", member.store.url, "--line", member.lineage.line, flag, value,
                "--output", path,
            ])
        if code != 0 { return nil }
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        let pairs = try backend.openStore().reader.range(RangeRequest(key: [0], rangeEnd: [0])).kvs
        return pairs.reduce(into: [:]) { $0[$1.key] = $1.value }
    }

    /// Returns the keys that `undo --from-backup` would write; `nil` if it fails.
    func undo(time: WallTime? = nil, revision: Int64 = 0) async throws -> [Bytes: Bytes]? {
        var range = RangeRequest(key: [0], rangeEnd: [0])
        range.revision = revision
        let query = BackupReader.Query(source: member.store.url, range: range, time: time)
        let flags = try invocation(["--line", member.lineage.line], BackupKeys.reader.flags)
        return try? await BackupKeys.reader.read(query, flags).pairs.reduce(into: [:]) {
            $0[$1.key] = $1.value
        }
    }
}

@Suite(.oneAtATime) struct RestorePropertyTests {
    @Test("Each command gives the state that was asked for or fails, and listed points succeed")
    func exactOrFailure() async throws {
        let foreign = try await History(seed: 0)
        var outcomes: [Bool: Int] = [:]
        // In the last two, a lost segment has entries with the same time as the one before it.
        for seed in Array(UInt64(1)...9) + [44, 119] {
            let history = try await History(seed: seed)
            for _ in 0..<seed % 3 { try await history.corrupt(with: foreign) }
            for succeeded in try await check(history, seed: seed) {
                outcomes[succeeded, default: 0] += 1
            }
        }
        #expect(outcomes[true] ?? 0 > 50 && outcomes[false] ?? 0 > 50, "\(outcomes)")
    }

    /// Returns for each command whether it has succeeded.
    private func check(_ history: History, seed: UInt64) async throws -> [Bool] {
        var random = RandomSource(seed: seed)
        var outcomes: [Bool] = []
        let states = history.states
        func expect(_ keys: [Bytes: Bytes]?, _ state: History.State?, listed: Bool, _ what: String)
        {
            #expect(keys == state?.keys || keys == nil && !listed, "seed \(seed): \(what)")
            outcomes.append(keys != nil)
        }
        let list = try await history.list()
        if history.hasCorruptedFile { #expect(!list.isFine, "seed \(seed)") }
        let rows = list.periodRows.filter { $0[0] == "restorable" }
        let ranges = rows.map { $0[3].split(separator: " ").compactMap { Int64($0) } }
        let revisions = ranges.joined() + (0..<3).map { _ in Int64(1 + random.below(states.count)) }
        for revision in revisions {
            let state = states.first { $0.revision == revision }
            let listed = ranges.contains { $0[0] <= revision && revision <= $0[1] }
            try await expect(
                history.restore("--revision", "\(revision)"), state, listed: listed,
                "restore \(revision)")
            try await expect(
                history.undo(revision: revision), state, listed: listed, "undo \(revision)")
        }
        // Within a period, the times of entries that were replayed after a restart are not known.
        let ends = rows.compactMap { CivilDate(rfc3339: $0[2].utf8)?.wallTime }
        let times = (0..<5).map { _ in
            let offset = Int64(random.below(6) - 1) * 500_000_000
            return WallTime(
                unixNanoseconds: states[random.below(states.count)].time.unixNanoseconds + offset)
        }
        for time in ends + times {
            let (state, text) = (states.last { $0.time <= time }, CivilDate(time).text())
            let listed = list.isFine && ends.contains(time) && state?.time == time
            try await expect(
                history.restore("--at", text), state, listed: listed, "restore \(text)")
            try await expect(history.undo(time: time), state, listed: listed, "undo \(text)")
        }
        let index = 1 + random.below(states.count)
        try await expect(
            history.restore("--index", "\(index)"), states[index - 1], listed: false,
            "index \(index)")
        return outcomes
    }
}
