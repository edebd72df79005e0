//  The settings of a process that joins, and the cluster that it finds.

package import EtcdDataDirectory
import EtcdMembership

/// The name and peer URLs of this process, with its settings for joining a running cluster.
package struct Newcomer: Sendable, Hashable {
    package var name: String
    package var peerURLs: [String]
    /// Client URLs of members of the cluster.
    package var endpoints: [String]
    /// The ID of the cluster that the endpoints must belong to, if peers have named them. `nil` if
    /// the endpoints come from `--join`.
    package var clusterID: UInt64?
    /// Name or ID of the lost member; empty for none.
    package var replaces: String
    /// Whether it becomes a voter as soon as it has caught up.
    package var promotes: Bool
    package var maxLearners: Int
    let electionMilliseconds: UInt64
    /// Whether the join only checks that it could replace this process's former member. It then
    /// ends before its first change to the cluster, and returns that member.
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

    /// Returns the client URLs of the other members, rotated so that each attempt begins with a
    /// different URL.
    ///
    /// - Parameters:
    ///   - known: URLs to try before those of `--join`.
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
