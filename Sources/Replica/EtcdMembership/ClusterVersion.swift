//  The cluster version: the lowest version of all members, which decides on the available features.

package import RuntimeCore

/// A cluster version that the leader should propose.
package struct ClusterVersionProposal: Sendable, Hashable {
    package let version: SemanticVersion

    /// Whether a member may run a release before 3.5, which reads the version only as a v2 request.
    package var isForOldMembers: Bool { version < .etcd35 }

    package init(_ version: SemanticVersion) { self.version = version }
}

/// The error for a downgrade whose target cannot be reached. While that downgrade is enabled, the
/// cluster version cannot change.
package struct InvalidDowngradeTarget: Error, Sendable, Hashable, CustomStringConvertible {
    package let target: SemanticVersion
    package let cluster: SemanticVersion
    package let lowestServer: SemanticVersion

    package var description: String {
        "invalid downgrade target: \(target) must be one minor version below the cluster version, "
            + "\(cluster), and below the lowest server version, \(lowestServer)"
    }
}

extension Cluster {
    /// Returns the cluster version that the leader should propose, if any (Protocol/etcd-3.7.md 1).
    /// It only increases, except to the target of a downgrade.
    ///
    /// - Parameters:
    ///   - servers: the server version of every member; `nil` for one that did not respond.
    ///   - target: the target of the downgrade in progress.
    ///   - limit: the version above which the cluster version is not raised, if any.
    package func versionToPropose(
        servers: [SemanticVersion?], downgradeTarget target: SemanticVersion? = nil,
        limit: SemanticVersion? = nil
    ) throws(InvalidDowngradeTarget) -> ClusterVersionProposal? {
        let known = servers.compactMap { $0 }
        let lowest = known.count == servers.count ? known.min()?.line : nil
        guard let current = version.flatMap({ SemanticVersion($0) }) else {
            return ClusterVersionProposal(lowest ?? SemanticVersion(major: 3, minor: 0))
        }
        guard let lowest else { return nil }
        if let target {
            if target == current { return nil }
            guard target == current.lineBelow, target == lowest.lineBelow else {
                throw InvalidDowngradeTarget(
                    target: target, cluster: current, lowestServer: lowest)
            }
            return ClusterVersionProposal(target)
        }
        let next = min(lowest, limit ?? lowest)
        guard next > current, next.major == current.major else { return nil }
        return ClusterVersionProposal(next)
    }
}

extension SemanticVersion {
    package static let etcd33 = SemanticVersion(major: 3, minor: 3)
    package static let etcd34 = SemanticVersion(major: 3, minor: 4)

    /// This cluster version without its patch number, or `nil` if it is 3.0. Version 3.0 is a
    /// placeholder: a new cluster of any release has it until all of its members have reported
    /// their versions.
    package var settled: SemanticVersion? {
        line > SemanticVersion(major: 3, minor: 0) ? line : nil
    }

    /// Returns whether all members run this release, which completes a downgrade to it. In
    /// `servers`, `nil` stands for a member that did not respond.
    package func isRun(by servers: [SemanticVersion?]) -> Bool {
        servers.allSatisfy { $0?.line == line }
    }

    /// Returns the versions of running clusters that a new member of this release can join.
    ///
    /// - Parameter isDowngrading: whether a downgrade of the cluster is in progress.
    package func joinableClusters(isDowngrading: Bool) -> ClosedRange<SemanticVersion> {
        let above = SemanticVersion(major: major, minor: minor + 1)
        return isDowngrading ? above...above : SemanticVersion(major: 3, minor: 0)...line
    }
}
