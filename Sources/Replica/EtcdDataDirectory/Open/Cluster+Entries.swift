//  The membership that follows from a WAL, before the WAL is applied.

package import EtcdMembership
import EtcdProto
package import Raft

extension Cluster {
    /// Returns this membership with the membership changes in `entries` applied, up to the index
    /// `committed`.
    package func applying(_ entries: [Entry], upTo committed: LogIndex) -> Cluster {
        var cluster = self
        for entry in entries where entry.kind == .confChange && entry.index <= committed {
            guard let change = try? ConfChange(decoding: entry.data) else { continue }
            let context = try? ConfChangeContext(json: change.context)
            guard (try? cluster.validate(change, context: context, maxLearners: .max)) != nil
            else { continue }
            let urls = context?.member.peerURLs ?? []
            switch change.kind {
            case .addNode, .addLearnerNode:
                if context?.isPromotion == true {
                    cluster.promote(change.node)
                } else {
                    cluster.add(
                        Member(
                            id: change.node, peerURLs: urls,
                            isLearner: change.kind == .addLearnerNode,
                            name: context?.member.name ?? ""))
                }
            case .updateNode: cluster.setPeerURLs(urls, of: change.node)
            case .removeNode: cluster.remove(change.node)
            }
        }
        return cluster
    }
}
