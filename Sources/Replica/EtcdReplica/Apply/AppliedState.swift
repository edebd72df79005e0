//  What the tasks of the apply role have in common: the state, and how far it is applied.

import EtcdBackend
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The state of a member as of its last applied entry. Apply role only.
final class AppliedState {
    let replica: Replica
    let v3: V3State
    var index: LogIndex
    var term: Term
    var commits: DatabaseCommits
    /// False after a failure or a stop. Nothing may be written or committed any more, because the
    /// database is closed or its buffer contains a partly applied entry.
    private(set) var isRunning = true

    init(of replica: Replica, v3: V3State, start: SnapshotMetadata) {
        self.replica = replica
        self.v3 = v3
        index = start.index
        term = start.term
        commits = DatabaseCommits(
            of: v3, status: replica.status, clock: replica.clock, logger: replica.logger)
    }

    /// The path of a temporary file beside the database, which the next start deletes.
    func temporaryPath(_ name: String) -> String {
        "\(replica.configuration.snapshotDirectory)/tmp-\(name)"
    }

    func close() {
        v3.backend.close()
        isRunning = false
    }

    func fail(_ reason: String, topic: AdviceTopic? = nil, _ outputs: inout [ApplyOutput]) {
        isRunning = false
        if let topic { replica.status.failureTopic = topic }
        v3.backend.abandonDefragment()
        if let corruption = v3.backend.views.corruption {
            replica.status.report(StorageCorruption(.database, "\(corruption)"))
        }
        replica.logger.critical("cannot continue", metadata: ["reason": "\(reason)"])
        outputs.append(.event(.failed(reason)))
    }

    /// Stops the member because of `error`, unless the error is a full disk, which may be
    /// temporary.
    ///
    /// - Parameter effect: what the log says about a full disk; `nil` for nothing.
    func failUnlessFull(
        _ error: BackendError, effect: String? = nil, _ outputs: inout [ApplyOutput]
    ) {
        if !error.isNoSpace {
            fail("the database cannot be written: \(error)", topic: error.adviceTopic, &outputs)
        } else if let effect {
            replica.logger.error("disk is full: \(effect)", metadata: ["error": "\(error)"])
        }
    }
}

@available(*, unavailable)
extension AppliedState: Sendable {}
