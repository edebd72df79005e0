//  What a leader does with its copy of the v2 keys when `V2Requests.checkCopies` asks for it
//  (V2Keys.md).

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import Logging
package import Raft
import RuntimeCore

/// Sends the leader's v2 keys to members that lack them, and proposes the entries that name them.
package struct V2Sharing {
    package enum Task: Sendable, Hashable {
        /// Send the keys to these members.
        case send([MemberID])
        /// Make this member's copy the current one, because no member has a current one.
        case choose
        /// End the suspension.
        case resume
    }

    /// A member gets no further copy for this time, in which it can report that it has one, and for
    /// a second more for each `bytesPerSecond` of the store. The pause doubles while attempts fail.
    private static let pauseMilliseconds: UInt64 = 5_000
    private static let bytesPerSecond = 4 << 20
    private static let pauseFactorMax: UInt64 = 16

    private let state: AppliedState
    private let replica: Replica
    private var isEncoding = false
    private var pauses: [MemberID: (end: Instant, factor: UInt64)] = [:]
    /// The attempt to resume. It ends when it has failed, and when its entry has been applied or
    /// can no longer be committed.
    private var attempt: (term: Term, lastChange: LogIndex, id: UInt64)?

    init(of state: AppliedState) {
        self.state = state
        replica = state.replica
    }

    mutating func run(_ task: Task, _ now: Instant, _ outputs: inout [ApplyOutput]) {
        // Once an entry of this term is applied, so are all entries of earlier leaders.
        guard replica.status.raftState == .leader, state.term == replica.status.term else { return }
        let keys = replica.v2State.status
        switch task {
        case .send(let members) where keys.isCurrent:
            encode(for: members.filter { pauses[$0]?.end ?? now <= now }, &outputs)
        case .choose where !keys.isCurrent:
            let entry = V2KeysEntry.suspend(
                reason: "no member had a current copy of them",
                chosen: replica.v2State.digestOfAnyCopy)
            propose(entry, id: 0, now, &outputs)
        case .resume where keys.isCurrent && keys.suspension != nil:
            // A second entry could follow a client's write, and no copy would have its digest.
            guard attempt?.term != state.term || attempt?.lastChange != keys.lastChange else {
                break
            }
            let id = replica.ids.next()
            attempt = (state.term, keys.lastChange, id)
            let digest = replica.v2State.digest
            propose(
                .content(store: .empty, term: state.term, digest: digest), id: id, now, &outputs)
        default: break
        }
    }

    /// Allows another attempt if `ids`, the IDs of failed proposals, contains that of this attempt.
    mutating func failed(_ ids: [UInt64]) {
        if let attempt, ids.contains(attempt.id) { self.attempt = nil }
    }

    private func propose(
        _ entry: V2KeysEntry, id: UInt64, _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        var data: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: id), kind: .v2Keys(entry)).encode(into: &data)
        let proposal = Proposal(
            id: id, payload: .normal(Bytes(data)),
            expires: now.advanced(byMilliseconds: replica.configuration.requestTimeoutMilliseconds),
            forwarding: .leaderOnly(state.term))
        outputs.append(.consensus(.propose(proposal)))
    }

    private mutating func encode(for members: [MemberID], _ outputs: inout [ApplyOutput]) {
        guard !isEncoding, !members.isEmpty else { return }
        isEncoding = true
        let copy = replica.v2State.copy(at: state.index, state.term)
        let parts = Locked(copy.image.parts(bytes: LongBytes.partBytes))
        let (path, files) = (state.temporaryPath("v2-copy"), state.v3.backend.fileSystem)
        outputs.append(
            .encodeSnapshot { [status = copy.status] in
                let result = parts.withLock { parts in
                    Result { () throws(FileError) in
                        try SentV2Keys(&parts, status: status, temporary: path, in: files)
                    }
                }
                return .v2KeysEncoded(result, for: members)
            })
    }

    mutating func finishEncoding(
        _ result: Result<SentV2Keys, FileError>, for members: [MemberID], _ now: Instant,
        _ outputs: inout [ApplyOutput]
    ) {
        isEncoding = false
        let seconds = UInt64(replica.v2State.savedBytes / Self.bytesPerSecond)
        let pause = Self.pauseMilliseconds + 1_000 * seconds
        // If an attempt has failed, the next one follows soon after its pause.
        pauses = pauses.filter { $0.value.end.advanced(byMilliseconds: 2 * pause) > now }
        for member in members {
            let factor = min(pauses[member].map { 2 * $0.factor } ?? 1, Self.pauseFactorMax)
            pauses[member] = (now.advanced(byMilliseconds: factor * pause), factor)
        }
        switch result {
        case .success(let keys):
            let sender = replica.members.localID
            outputs.append(.send(members.map { keys.message(from: sender, to: $0) }))
        case .failure(let error):
            replica.logger.error("cannot send the v2 keys", metadata: ["error": "\(error)"])
        }
    }
}

@available(*, unavailable)
extension V2Sharing: Sendable {}
