//  Compares hashes of compacted revisions (`--experimental-compact-hash-check-enabled`). This is
//  cheap, because each member keeps the hashes of its last compactions.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import Logging
import NIOCore
import Raft

extension CorruptionChecker {
    /// The timeout for a peer's hash, which it must compute if it has started since the compaction.
    private static let patience = TimeAmount.seconds(7)

    /// Runs until the task is cancelled.
    func compareCompactions(everyMilliseconds period: UInt64) async {
        var checked: Int64 = 0
        while !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(period))
            if status.raftState == .leader { checked = await compareCompactions(after: checked) }
        }
    }

    /// Compares the hash of the latest compaction that all members know, if it is newer than
    /// `checked`.
    ///
    /// - Returns: the latest revision with equal hashes on all members.
    func compareCompactions(after checked: Int64) async -> Int64 {
        logger.info(
            "starting compact hash check", metadata: ["local-member-id": "\(members.localID)"])
        let peers = members.list.filter { $0.id != members.localID }
        let hashes = queries.compactionHashes().prefix { $0.revision > checked }
        var result = checked
        var count = 0
        for hash in hashes where !peers.isEmpty && result == checked {
            count += 1
            guard let equal = await countPeers(peers, with: hash) else { return checked }
            if equal == peers.count {
                logger.info(
                    "successfully checked hash on whole cluster",
                    metadata: [
                        "number-of-peers-checked": "\(equal)", "revision": "\(hash.revision)",
                    ])
                result = hash.revision
            } else {
                logger.warning(
                    """
                    skipped revision in compaction hash check; was not able to check all peers
                    """,
                    metadata: [
                        "number-of-peers-checked": "\(equal)", "number-of-peers": "\(peers.count)",
                        "revision": "\(hash.revision)",
                    ])
            }
        }
        logger.info(
            "finished compaction hash check", metadata: ["number-of-hashes-checked": "\(count)"])
        return result
    }

    /// Returns the number of peers with an equal hash for the same revisions. If a hash differs,
    /// raises the alarm and returns `nil`.
    private func countPeers(_ peers: [Member], with hash: CompactionHash) async -> Int? {
        var comparison = comparison(among: members.list, ownHash: hash.hash)
        for peer in peers {
            guard
                let response = await self.hash(
                    of: peer, at: hash.revision, timeout: Self.patience),
                response.compactRevision == hash.compactRevision
            else { continue }
            comparison.add(peer.id, isLearner: peer.isLearner, .hash(response.hash))
            if response.hash == hash.hash { continue }
            logger.error(
                "Detected compaction hash mismatch",
                metadata: [
                    "leader-id": "\(members.localID)", "leader-revision": "\(hash.revision)",
                    "leader-compact-revision": "\(hash.compactRevision)",
                    "leader-hash": "\(hash.hash)", "peer-hash": "\(response.hash)",
                    "peer-id": "\(peer.id)",
                ])
        }
        if comparison.result == .equal { return comparison.count - 1 }
        await raise(
            for: comparison.result, reason: "hashes of the compaction at \(hash.revision) differ")
        return nil
    }
}
