//  A member with a disk that can lose unwritten data, and a state machine that is a running hash.
//  Processes `Ready` as its contract requires.

import Raft
import RuntimeCore

/// Membership changes as text: `+1` adds a voter, `~2` a learner, `-3` removes, `u4` updates, and
/// `!5` is rejected by the state machine. Several need a joint configuration, and `explicit` keeps
/// it until an empty change.
enum ConfChangeText {
    static func parse(_ text: String) -> ConfChangeV2 {
        var change = ConfChangeV2()
        for word in text.split(separator: " ") {
            if word == "explicit" {
                change.transition = .jointExplicit
                continue
            }
            if word == "joint" {
                change.transition = .jointImplicit
                continue
            }
            let node = MemberID(UInt64(word.dropFirst()) ?? 0)
            switch word.first {
            case "+": change.changes.append(.init(kind: .addNode, node: node))
            case "~": change.changes.append(.init(kind: .addLearnerNode, node: node))
            case "-": change.changes.append(.init(kind: .removeNode, node: node))
            case "u": change.changes.append(.init(kind: .updateNode, node: node))
            default: change.changes.append(.init(kind: .addNode, node: .none))
            }
        }
        return change
    }

    static func kind(_ text: String) -> Entry.Kind {
        let change = parse(text)
        return change.changes.count == 1 && change.transition == .auto
            ? .confChange : .confChangeV2
    }
}

/// The durable state.
struct TestDisk: Sendable {
    var hardState = HardState.initial
    var snapshot = Snapshot(metadata: SnapshotMetadata(index: 0, term: 0))
    var entries: [Entry] = []

    var lastIndex: LogIndex { entries.last?.index ?? snapshot.metadata.index }

    mutating func write(_ ready: Ready) {
        if let newer = ready.snapshot {
            snapshot = newer
            entries = []
        }
        if let first = ready.entries.first {
            entries.removeAll { $0.index >= first.index }
            entries += ready.entries
        }
        if let state = ready.hardState { hardState = state }
    }
}

/// One member: core, disk, state machine.
final class TestMember {
    let id: MemberID
    let configuration: RaftConfiguration
    var node: RawNode
    var disk: TestDisk
    /// Writes that are not durable yet, oldest first.
    var outstanding: [Ready] = []
    private(set) var appliedIndex: LogIndex
    private(set) var appliedTerm: Term
    private(set) var stateHash: UInt64
    private(set) var confState: ConfState
    var readStates: [ReadState] = []
    /// The applied entries that a leader can read when they are no longer in memory; `nil` if it
    /// can read none, and refuses each request at once.
    var stored: [LogIndex: Entry]?
    var entriesWanted: [EntriesRequest] = []
    var snapshotsWanted: [MemberID] = []
    var events: [RaftEvent] = []
    /// The data of normal entries applied since the start of this process.
    var appliedData: [String] = []
    var onApply: (Entry, UInt64) -> Void = { _, _ in }

    init(
        _ configuration: RaftConfiguration, disk: TestDisk, seed: UInt64 = 1
    ) {
        id = configuration.id
        self.configuration = configuration
        self.disk = disk
        let metadata = disk.snapshot.metadata
        appliedIndex = metadata.index
        appliedTerm = metadata.term
        stateHash = Self.hash(in: disk.snapshot)
        confState = metadata.confState
        node = RawNode(
            configuration: configuration, random: RandomSource(seed: seed),
            hardState: disk.hardState, snapshot: metadata, entries: disk.entries,
            applied: metadata.index)
    }

    /// A member of a cluster whose first configuration comes from a snapshot at index 1.
    convenience init(
        _ configuration: RaftConfiguration, voters: [MemberID], learners: [MemberID] = [],
        seed: UInt64 = 1
    ) {
        var disk = TestDisk()
        let members = ConfState(voters: voters, learners: learners)
        disk.snapshot = Snapshot(metadata: SnapshotMetadata(confState: members, index: 1, term: 1))
        disk.hardState = HardState(term: 1, vote: .none, commit: 1)
        self.init(configuration, disk: disk, seed: seed)
    }

    private static func hash(in snapshot: Snapshot) -> UInt64 {
        var value: UInt64 = 0
        for byte in (try? snapshot.data.read())?.array ?? [] { value = value << 8 | UInt64(byte) }
        return value
    }

    /// A snapshot of the current state machine.
    var currentSnapshot: Snapshot {
        let bytes = (0..<8).map { UInt8(truncatingIfNeeded: stateHash >> (8 * (7 - $0))) }
        return Snapshot(
            metadata: SnapshotMetadata(
                confState: confState, index: appliedIndex, term: appliedTerm),
            data: Bytes(bytes))
    }

    /// Takes a `Ready`, applies its committed entries, starts its write, and returns the messages
    /// that can be sent at once.
    func takeReady() -> Ready {
        let ready = node.ready()
        for entry in ready.committed { apply(entry) }
        if !ready.committed.isEmpty { node.applied(upTo: appliedIndex) }
        readStates += ready.readStates
        entriesWanted += ready.entriesWanted
        while stored == nil, !entriesWanted.isEmpty { provideEntries() }
        snapshotsWanted += ready.snapshotsWanted
        events += ready.events
        if ready.needsPersistence { outstanding.append(ready) }
        return ready
    }

    /// Responds to the oldest request for entries, from `stored`.
    func provideEntries() {
        let request = entriesWanted.removeFirst()
        var previous = request.after
        while let entry = stored?[previous], entry.term > request.termMax {
            previous = previous - 1
        }
        var entries: [Entry] = []
        while entries.count < 3, let entry = stored?[previous.next + entries.count],
            entry.index <= request.through
        {
            entries.append(entry)
        }
        let term = entries.isEmpty ? nil : stored?[previous]?.term
        node.provideEntries(
            term.map { StoredEntries(previousTerm: $0, entries: entries) }, for: request)
    }

    /// Completes the oldest write, and returns the messages that waited for it.
    func persistOne() -> [Message] {
        guard !outstanding.isEmpty else { return [] }
        let ready = outstanding.removeFirst()
        disk.write(ready)
        if let snapshot = ready.snapshot, snapshot.metadata.index > appliedIndex {
            appliedIndex = snapshot.metadata.index
            appliedTerm = snapshot.metadata.term
            stateHash = Self.hash(in: snapshot)
            confState = snapshot.metadata.confState
        }
        node.persisted(ready.number)
        return ready.messagesAfterPersist
    }

    private func apply(_ entry: Entry) {
        precondition(entry.index == appliedIndex.next, "applied out of order")
        stored?[entry.index] = entry
        appliedIndex = entry.index
        appliedTerm = entry.term
        stateHash = (stateHash ^ entry.term.rawValue) &* 0x100_0000_01B3
        for byte in entry.data.array { stateHash = (stateHash ^ UInt64(byte)) &* 0x100_0000_01B3 }
        switch entry.kind {
        case .normal:
            if !entry.data.isEmpty { appliedData.append(entry.data.text) }
        case .confChange, .confChangeV2:
            let change = ConfChangeText.parse(entry.data.text)
            if let state = node.applyConfChange(change, at: entry.index) { confState = state }
        }
        onApply(entry, stateHash)
    }

    /// Makes a snapshot durable, and compacts the log except for the last `keep` entries.
    func compact(keeping keep: Int) {
        guard outstanding.allSatisfy({ $0.snapshot == nil }) else { return }
        let snapshot = currentSnapshot
        guard snapshot.metadata.index > disk.snapshot.metadata.index else { return }
        disk.snapshot = snapshot
        disk.entries.removeAll { $0.index <= snapshot.metadata.index }
        node.snapshotTaken(snapshot.metadata)
        let limit = appliedIndex - min(keep, Int(appliedIndex.rawValue))
        node.compactLog(upTo: limit)
    }

    /// Restarts the member after a crash that lost all unfinished writes.
    func restarted(seed: UInt64) -> TestMember {
        TestMember(configuration, disk: disk, seed: seed)
    }
}

extension Ready {
    /// True if data must be durable before `messagesAfterPersist` may be sent.
    var needsPersistence: Bool {
        hardState != nil || !entries.isEmpty || snapshot != nil || !messagesAfterPersist.isEmpty
    }
}
