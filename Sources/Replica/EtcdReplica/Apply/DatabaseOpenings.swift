//  Gives out views of the database, for backups and repairs.

import EtcdBackend
import EtcdMVCC
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The requests for a view of the database. They wait for the end of a membership change, and until
/// the database has the v2 keys of its last entry.
struct DatabaseOpenings {
    private let state: AppliedState
    private let v2: V2Copy
    private var waiting: [ReplyAddress] = []

    init(of state: AppliedState, v2: V2Copy) {
        self.state = state
        self.v2 = v2
    }

    mutating func add(_ address: ReplyAddress) { waiting.append(address) }

    /// Replies to the requests, unless they must wait.
    mutating func run(_ now: Instant, _ replies: inout ReplyBatches, _ outputs: inout [ApplyOutput])
    {
        guard !waiting.isEmpty, !state.isRunning || !state.v3.holdsCommits else { return }
        if !state.isRunning || v2.update() {
            while let address = waiting.popLast() { replies.add(address, open(now, &outputs)) }
        } else if state.v3.backend.isOutOfSpace {
            while let address = waiting.popLast() { replies.add(address, .failed(.noSpace)) }
        }
    }

    private func open(_ now: Instant, _ outputs: inout [ApplyOutput]) -> Reply {
        guard state.isRunning else { return .failed(.stopped) }
        let (v3, keys) = (state.v3, state.replica.v2State)
        if !keys.isCurrent, keys.isInUse {
            state.replica.logger.warning(
                "this backup lacks the current v2 keys; make one with another member")
        }
        do throws(BackendError) {
            try state.commits.commit(now)
            return .database(
                v3.backend.committedSnapshot(), index: v3.appliedIndex.rawValue,
                revision: v3.store.reader.currentRevision)
        } catch {
            // A full disk has been logged already, so do not log it again for each request.
            state.failUnlessFull(error, &outputs)
            return .failed(.other("\(error)"))
        }
    }
}
