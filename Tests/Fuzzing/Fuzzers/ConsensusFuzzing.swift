//  A member with malicious peers. They send any message that the transport accepts, and the member
//  applies what these messages commit. It may report a failure and stop, but its WAL must stay
//  intact.

import EtcdMembership
import EtcdWAL
import Raft
import RuntimeCore

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine
@testable import EtcdTransport

/// A member and its peers, controlled by the input.
private struct LyingPeers {
    private static let kinds = Message.Kind.allCases.filter { !PeerMessageCheck.isLocal($0) }
    /// Thousands of restarts would take so long that the fuzzer reports a hang.
    private static let stepsMax = 100

    private let disk = ExactDisk()
    private var member: FuzzedMember
    private var input: FuzzInput

    /// The first byte decides whether the member is the only voter, or one of three.
    init(_ bytes: [UInt8]) {
        var input = FuzzInput(bytes)
        member = FuzzedMember.create(on: disk, members: input.byte() & 1 == 0 ? [1, 2, 3] : [1])
        self.input = input
    }

    /// Returns whether the member still runs at the end.
    mutating func go() -> Bool {
        for _ in 0..<Self.stepsMax where !input.isEmpty && !member.hasStopped { step() }
        member.settle()
        let isRunning = !member.hasStopped
        restart()
        return isRunning
    }

    /// Runs one step. If the highest bit of its first byte is set, the WAL and apply roles do not
    /// run.
    private mutating func step() {
        let first = input.byte()
        switch first & 127 {
        case 0..<104: send(Self.kinds[Int(first & 127) % Self.kinds.count])
        case 104..<112: for _ in 0..<input.byte() % 24 { member.advance(milliseconds: 100) }
        case 112..<116: member.runWALRole()
        case 116..<120: member.runApply()
        case 120..<124: member.receive(.snapshotSent(peer(), succeeded: first & 1 == 0))
        default: restart()
        }
        if first < 128 { member.settle() }
    }

    private mutating func restart() {
        member.kill()
        let log = FuzzedMember.directory.wal
        do {
            let findings = try WAL.survey(fileSystem: disk, directory: log).findings
            promise(findings.isEmpty, "the member has corrupted its WAL: \(findings)")
            for start in try WAL.validSnapshots(fileSystem: disk, directory: log).suffix(1) {
                _ = try WAL.read(fileSystem: disk, directory: log, at: start)
            }
        } catch {
            promise(false, "the member cannot read its WAL: \(error)")
        }
        member = FuzzedMember.start(on: disk) ?? member
    }

    // MARK: messages

    private mutating func peer() -> MemberID { MemberID(UInt64(input.byte() &+ 2) % 6) }

    /// Returns a number near `usual`, a small one, or one of the largest that a peer may send. A
    /// byte of 0 stands for `usual`.
    private mutating func number(near usual: UInt64) -> UInt64 {
        let byte = UInt64(input.byte())
        return switch byte {
        case 0..<96: usual + byte % 8
        case 96..<192: usual - min(usual, byte % 8)
        case 192..<248: byte - 192
        default: PeerMessageCheck.numberLimit - (256 - byte)
        }
    }

    /// Sends a message whose numbers are those of a correct peer unless the input says otherwise.
    private mutating func send(_ kind: Message.Kind) {
        let hasTerm = kind != .propose && kind != .readIndex
        var message = Message(kind, to: 1, from: peer())
        let flags = input.byte()
        message.term = Term(number(near: hasTerm ? member.term.rawValue : 0))
        message.index = LogIndex(number(near: member.last.index.rawValue))
        message.logTerm = Term(number(near: member.last.term.rawValue))
        for offset in 0..<UInt64(flags & 7) {
            message.entries.append(
                Entry(
                    term: Term(number(near: message.term.rawValue)),
                    index: LogIndex(message.index.rawValue + offset + 1),
                    kind: Entry.Kind(rawValue: UInt64(input.byte())) ?? .normal,
                    data: Bytes(input.part())))
        }
        message.commit = LogIndex(number(near: message.index.rawValue + UInt64(flags & 7)))
        message.reject = flags & 8 != 0
        if message.reject { message.rejectHint = LogIndex(number(near: message.index.rawValue)) }
        message.context = flags & 16 != 0 ? Bytes("CampaignTransfer") : member.context
        if kind == .snapshot { message.snapshot = snapshot(at: message.index, message.logTerm) }
        guard (try? PeerMessageCheck.check(message)) != nil else { return }
        if let snapshot = message.snapshot {
            // The transport passes a snapshot on only with its database.
            let index = snapshot.metadata.index
            let path = DatabaseRecords.receivedPath(index, in: FuzzedMember.directory.snapshots)
            succeeding { try FuzzedMember.createDatabase(at: path, on: disk, upTo: index) }
        }
        member.receive(.messages([message]))
    }

    /// Each list of members is a byte with one bit for each ID. Empty data stands for the
    /// membership of the voters.
    private mutating func snapshot(at index: LogIndex, _ term: Term) -> Snapshot {
        let lists = (0..<4).map { _ -> [MemberID] in
            let bits = input.byte()
            return (0..<UInt64(8)).filter { bits >> $0 & 1 == 1 }.map { MemberID($0) }
        }
        let confState = ConfState(
            voters: lists[0], learners: lists[1], votersOutgoing: lists[2], learnersNext: lists[3],
            autoLeave: input.byte() & 1 == 1)
        let data = input.part()
        return Snapshot(
            metadata: SnapshotMetadata(confState: confState, index: index, term: term),
            data: data.isEmpty
                ? ClusterRecords.saved(Cluster(members: FuzzedMember.members(lists[0])))
                : Bytes(data))
    }
}

enum ConsensusFuzzing {
    static func messages(_ input: [UInt8]) -> Bool {
        var peers = LyingPeers(input)
        return peers.go()
    }
}
