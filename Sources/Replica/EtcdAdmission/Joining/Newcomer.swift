//  The settings of a process that joins, and the cluster that it finds.

package import EtcdDataDirectory
import EtcdMembership

/// A process, and how it would join a running cluster.
package struct Newcomer: Sendable, Hashable {
    package var name: String
    package var peerURLs: [String]
    /// Client URLs of members of the cluster.
    package var endpoints: [String]
    /// The cluster of the peers that have named the endpoints; `nil` if they are those of `--join`.
    package var clusterID: UInt64?
    /// Name or id of the lost member; empty for none.
    package var replaces: String
    /// Whether it becomes a voter as soon as it has caught up.
    package var promotes: Bool
    package var maxLearners: Int
    let electionMilliseconds: UInt64
    /// Whether the join only checks that it could replace the former member of this process. It
    /// ends with that member before its first change.
    var isDryRun = false

    package init(
        name: String, peerURLs: [String], endpoints: [String], replaces: String, promotes: Bool,
        maxLearners: Int, electionMilliseconds: UInt64
    ) {
        self.name = name
        self.peerURLs = peerURLs
        self.endpoints = endpoints
        self.replaces = replaces
        self.promotes = promotes
        self.maxLearners = maxLearners
        self.electionMilliseconds = electionMilliseconds
    }

    /// Returns the client URLs of other members. Each attempt begins with another one.
    ///
    /// - Parameters:
    ///   - known: those to try before the ones of `--join`.
    ///   - own: the client URLs of this process.
    package func endpoints(attempt: Int, known: [String], own: [String]) throws(BootstrapError)
        -> [String]
    {
        let all = (known + endpoints.filter { !known.contains($0) }).filter { !own.contains($0) }
        guard !all.isEmpty else {
            throw BootstrapError(
                description: endpoints.isEmpty
                    ? "no voter with other client URLs is connected"
                    : "--join has only the client URLs of this member")
        }
        let first = attempt % all.count
        return Array(all[first...] + all[..<first])
    }
}
