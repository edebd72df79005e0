//  When a read of this member's state may be served, and on which threads.

import EtcdMembership
import EtcdReplica
package import EtcdStateMachine
package import Raft
import RuntimeCore

/// When a read may be served.
package enum ReadStart: Sendable {
    case now
    /// After the reply to a `linearizableBarrier` that is requested from now on.
    case afterBarrier
}

/// Makes local reads linearizable, and holds the executors for reads that could block an event
/// loop.
package final class LocalReads: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let apply: any Port<ApplyInput>
    /// Runs reads that may take so long that other requests of the event loop should not wait for
    /// them.
    package let longReads: BoundedExecutor
    /// Runs short reads if the database is larger than the memory, so that they may wait for the
    /// disk.
    package let coldReads: BoundedExecutor

    init(
        _ replica: Replica, proposer: Proposer, apply: any Port<ApplyInput>,
        pools: BlockingWorkPools
    ) {
        self.replica = replica
        self.proposer = proposer
        self.apply = apply
        longReads = BoundedExecutor(on: pools.reads, limit: Limits.longReadsMax)
        coldReads = BoundedExecutor(on: pools.coldReads, limit: Limits.coldReadsMax)
    }

    /// Returns whether a linearizable read may be served now, or only after a barrier.
    package func startLinearizableRead() -> Result<ReadStart, ServerError> {
        startRead(isLocal: false)
    }

    /// Returns whether a read may be served now, or only after a barrier.
    ///
    /// - Parameter isLocal: whether the read is serializable, so that stale data is acceptable.
    func startRead(isLocal: Bool) -> Result<ReadStart, ServerError> {
        if isLocal { return replica.status.isStopping ? .failure(.stopped) : .success(.now) }
        if replica.status.leadsUndisputed, !replica.status.isStopping { return .success(.now) }
        if replica.members.isLocalLearner { return .failure(.learnerNotSupported) }
        return .success(.afterBarrier)
    }

    /// Requests a ReadIndex barrier. After the reply, `.barrier`, local reads are linearizable.
    package func linearizableBarrier(address: ReplyAddress) -> Result<RequestID, ServerError> {
        let id = proposer.makeID()
        // A read adds no entry, so a backlog of entries is no reason to reject it.
        return proposer.submit(id, isProposal: false, backlogMax: .max, address: address) {
            .readBarrier(id: id.rawValue, expires: $0)
        }
    }

    /// Whether the apply role waits for messages.
    package var isApplyIdle: Bool { apply.isIdle }

    /// Requests the reply `.barrier` once this member has applied `index`. The apply role sends it,
    /// even if the index is applied already.
    package func awaitApplied(_ index: LogIndex, address: ReplyAddress) -> Result<
        RequestID, ServerError
    > {
        let id = proposer.makeID()
        replica.registry.register(id.rawValue, address, isProposal: false)
        if apply.post(.readConfirmed(index: index, ids: [id.rawValue])) { return .success(id) }
        proposer.unregister(id)
        return .failure(.tooManyRequests)
    }
}
