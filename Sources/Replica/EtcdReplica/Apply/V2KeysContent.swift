//  Replaces the v2 keys of all members by those of the leader (V2Keys.md).

import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import Logging
import Raft
import RuntimeCore

/// Sends the leader's v2 store to all members: has it encoded and compressed on a background
/// thread, and proposes it as one entry. This happens only while the v2 keys are suspended
/// (read-only), so that the store does not change in the meantime.
package struct V2KeysContent {
    package struct Saved: Sendable {
        let term: Term
        /// The index of the last request that has changed the store.
        let lastChange: LogIndex
        let store: Bytes
        let digest: V2KeysEntry.Digest?
    }

    private let ids: RequestIDs
    private let requestMilliseconds: UInt64
    private let logger: Logger
    /// The attempt in progress. It ends when it has failed, and when its entry has been applied or
    /// can no longer be committed.
    private var attempt: (term: Term, lastChange: LogIndex, id: UInt64)?

    init(ids: RequestIDs, settings: ApplyRole.Settings, logger: Logger) {
        self.ids = ids
        self.logger = logger
        requestMilliseconds = settings.requestMilliseconds
    }

    /// Begins an attempt unless one is in progress, because the entry of a second attempt could
    /// overwrite newer keys.
    mutating func save(
        _ v2State: V2State, _ status: ReplicaStatus, appliedTerm: Term,
        _ outputs: inout [ApplyOutput]
    ) {
        let keys = v2State.status
        // Once an entry of this term is applied, so are all entries of earlier leaders.
        guard status.raftState == .leader, appliedTerm == status.term, keys.suspension != nil,
            attempt?.term != appliedTerm || attempt?.lastChange != keys.lastChange
        else { return }
        attempt = (appliedTerm, keys.lastChange, ids.next())
        let (parts, digest) = (v2State.image.parts(bytes: 1 << 20, isExact: true), v2State.digest)
        outputs.append(
            .encodeSnapshot {
                // Each part is a gzip member of its own.
                let store = Bytes(parts.flatMap { Gzip.compressed(Bytes($0)) })
                return .v2KeysCompressed(
                    Saved(
                        term: appliedTerm, lastChange: keys.lastChange, store: store, digest: digest
                    ))
            })
    }

    func propose(
        _ saved: Saved, _ v2State: V2State, _ status: ReplicaStatus, now: Instant,
        _ outputs: inout [ApplyOutput]
    ) {
        let keys = v2State.status
        guard let attempt, attempt.term == saved.term, keys.suspension != nil,
            keys.lastChange == saved.lastChange
        else { return }
        guard saved.store.count <= Limits.v2ContentBytesMax else {
            logger.error(
                "v2 keys stay suspended: they are too large to be sent to all members",
                metadata: [
                    "compressed-size-bytes": "\(saved.store.count)",
                    "limit-bytes": "\(Limits.v2ContentBytesMax)",
                ])
            return
        }
        let request = InternalRaftRequest(
            header: RequestHeader(id: attempt.id),
            kind: .v2Keys(.content(store: saved.store, term: saved.term, digest: saved.digest)))
        var data: [UInt8] = []
        request.encode(into: &data)
        outputs.append(
            .consensus(
                .propose(
                    Proposal(
                        id: attempt.id, payload: .normal(Bytes(data)),
                        expires: now.advanced(byMilliseconds: requestMilliseconds),
                        forwarding: .leaderOnly(saved.term)))))
    }

    /// Allows another attempt if `ids`, the IDs of failed proposals, contains that of this attempt.
    mutating func failed(_ ids: [UInt64]) {
        if let attempt, ids.contains(attempt.id) { self.attempt = nil }
    }
}
