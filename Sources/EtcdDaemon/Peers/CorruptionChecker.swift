//  Compares the hash of this member's keys with those of its peers (Protocol/operations.md 5.1):
//  once before serving clients, and periodically while it leads.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import Logging
import NIOCore
import Raft
import RuntimeCore

struct CorruptionChecker: Sendable {
    /// The hash of this member's whole database.
    private struct OwnHash {
        let response: HashKVResponse
        let nanoseconds: UInt64

        var revision: Int64 { response.header?.revision ?? 0 }

        /// The timeout for a peer's hash. Peers may take longer, because they also serve clients.
        var patience: TimeAmount {
            .seconds(5) + .nanoseconds(Int64(clamping: nanoseconds)) * 2
        }
    }

    let queries: any PeerHashSource
    let members: MemberDirectory
    let status: ReplicaStatus
    let clock: any Clock
    let logger: Logger

    /// Rejects the start of a member whose hash differs from a peer's at the same revision, unless
    /// a majority has the hash of this member. Ignores peers that do not respond or do not have the
    /// revision.
    ///
    /// - Parameter known: the members according to the applied log.
    func checkAtStart(among known: [Member]) async throws(BootstrapError) {
        guard let own = await ownHash() else {
            throw BootstrapError(
                description: "\(members.localID) cannot compute the hash of its keys, which the "
                    + "initial corruption check compares with those of peers")
        }
        let peers = known.filter { $0.id != members.localID }
        var comparison = comparison(among: known, ownHash: own.response.hash)
        for peer in peers {
            guard
                let peerHash = await hash(of: peer, at: own.revision, timeout: own.patience),
                peerHash.compactRevision == own.response.compactRevision
            else { continue }
            comparison.add(peer.id, isLearner: peer.isLearner, .hash(peerHash.hash))
        }
        let inconsistency = "\(members.localID) found data inconsistency with peers: "
        switch comparison.result {
        case .equal: break
        case .differ(let wrong) where wrong.contains(members.localID):
            throw BootstrapError(
                description: inconsistency
                    + "a majority has another hash at revision \(own.revision). Remove this "
                    + "member and add it again with an empty data directory")
        case .differ(let wrong):
            logger.error(
                "found data inconsistency; other members differ from the majority",
                metadata: ["member-ids": "\(wrong)", "revision": "\(own.revision)"])
        case .undecided:
            throw BootstrapError(
                description: inconsistency
                    + "the hashes at revision \(own.revision) differ, and no majority shows which "
                    + "is right. Keep all data directories, and start this member again when the "
                    + "others run")
        }
        guard comparison.count > 1 || (peers.isEmpty && !known.isEmpty) else {
            logger.warning(
                "initial corruption check incomplete; no peer returned a comparable hash",
                metadata: [
                    "local-member-id": "\(members.localID)", "peers": "\(peers.count)",
                    "revision": "\(own.revision)",
                ])
            return
        }
        logger.info(
            "initial corruption checking passed; no corruption",
            metadata: ["local-member-id": "\(members.localID)"])
    }

    /// Runs until the task is cancelled.
    func run(everyMilliseconds period: UInt64) async {
        while !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(period))
            if status.raftState == .leader { await check() }
        }
    }

    func check() async {
        guard await queries.barrier(), let before = await ownHash() else { return }
        let known = members.list
        var responses: [(peer: Member, hash: HashKVResponse)] = []
        for peer in known where peer.id != members.localID {
            if let peerHash = await hash(
                of: peer, at: before.revision, timeout: before.patience)
            {
                responses.append((peer, peerHash))
            }
        }
        guard await queries.barrier(), let after = await ownHash() else { return }
        let (old, new) = (before.response, after.response)
        if new.hash != old.hash, after.revision == before.revision,
            new.compactRevision == old.compactRevision
        {
            return await raise(
                for: .differ([members.localID]), reason: "the leader's own hash has changed")
        }
        var comparison = comparison(among: known, ownHash: old.hash)
        var reasons = ["\(members.localID) has hash \(old.hash) at revision \(before.revision)"]
        for (peer, peerHash) in responses {
            if (peerHash.header?.revision ?? 0) > after.revision
                || peerHash.compactRevision > new.compactRevision
            {
                comparison.add(peer.id, isLearner: peer.isLearner, .ahead)
                reasons.append("\(peer.id) is ahead of the leader")
            } else if peerHash.compactRevision == old.compactRevision {
                comparison.add(peer.id, isLearner: peer.isLearner, .hash(peerHash.hash))
                reasons.append("\(peer.id) has \(peerHash.hash)")
            }
        }
        await raise(for: comparison.result, reason: reasons.joined(separator: ", "))
    }

    /// Returns a comparison that contains only this member.
    func comparison(among known: [Member], ownHash: UInt32) -> HashComparison<MemberID> {
        var comparison = HashComparison<MemberID>(voters: known.count { !$0.isLearner })
        let isLearner = known.contains { $0.id == members.localID && $0.isLearner }
        comparison.add(members.localID, isLearner: isLearner, .hash(ownHash))
        return comparison
    }

    /// Raises the alarm for each member that differs from the majority. As in etcd, the alarm has
    /// the member id 0 if there is no majority.
    func raise(for result: HashComparison<MemberID>.Result, reason: String) async {
        let corrupt: [MemberID] =
            switch result {
            case .equal: []
            case .differ(let wrong): wrong
            case .undecided: [.none]
            }
        for member in corrupt {
            logger.error(
                "found data inconsistency; raising the alarm",
                metadata: ["member-id": "\(member)", "reason": "\(reason)"])
            await queries.raiseAlarm(for: member)
        }
    }

    // MARK: Hashes

    /// Returns `nil` after an error, which is logged, or after cancellation.
    private func ownHash() async -> OwnHash? {
        let start = clock.monotonic()
        switch await queries.ownHash() {
        case .success(let response):
            return OwnHash(
                response: response,
                nanoseconds: clock.monotonic().nanoseconds(since: start))
        case .failure(let error):
            logger.warning(
                "failed to get own hash kv",
                metadata: ["local-member-id": "\(members.localID)", "error": "\(error.text)"])
            return nil
        case nil:
            return nil
        }
    }

    func hash(of peer: Member, at revision: Int64, timeout: TimeAmount) async
        -> HashKVResponse?
    {
        switch await queries.hash(of: peer, at: revision, timeout: timeout) {
        case .success(let response): return response
        case .failure(let error):
            logger.warning(
                "failed to get hash kv from peer",
                metadata: [
                    "remote-peer-id": "\(peer.id)", "requested-revision": "\(revision)",
                    "error": "\(error)",
                ])
            return nil
        case nil:
            return nil
        }
    }
}
