//  The members for readers on any thread; only the apply role changes them.

package import Raft
package import RuntimeCore
import Synchronization

/// The current membership (a `Cluster`) behind a lock, with the constant IDs of this member and its
/// cluster. Any thread may read it.
package final class MemberDirectory: Sendable {
    package let localID: MemberID
    package let clusterID: UInt64
    private let cluster: Locked<Cluster>
    // Cached from `cluster`, because every request reads them.
    private let localLearns: Atomic<Bool>
    /// The major and minor cluster version, packed into one number; 0 until it is decided.
    private let version: Atomic<UInt64>
    private let highestVersion: Atomic<UInt64>

    package init(localID: MemberID, clusterID: UInt64, cluster: Cluster) {
        self.localID = localID
        self.clusterID = clusterID
        localLearns = Atomic(Self.isLearner(localID, in: cluster))
        version = Atomic(Self.versionNumber(of: cluster))
        highestVersion = Atomic(Self.versionNumber(of: cluster))
        self.cluster = Locked(cluster)
    }

    /// All members, sorted by ID.
    package var list: [Member] { cluster.withLock { $0.members } }
    package func member(_ id: MemberID) -> Member? { cluster.withLock { $0.member(id) } }
    package var local: Member? { member(localID) }
    /// Whether this member is a learner. False if it is not part of the cluster.
    package var isLocalLearner: Bool { localLearns.load(ordering: .sequentiallyConsistent) }
    package func isRemoved(_ id: MemberID) -> Bool { cluster.withLock { $0.isRemoved(id) } }
    /// The cluster version, such as `3.5.0`; `nil` until it is decided.
    package var clusterVersion: String? { cluster.withLock { $0.version } }
    /// The cluster version for comparisons. Takes no lock.
    package var clusterRelease: SemanticVersion? {
        Self.release(version.load(ordering: .sequentiallyConsistent))
    }
    /// The highest cluster version since this member's startup.
    package var highestRelease: SemanticVersion? {
        Self.release(highestVersion.load(ordering: .sequentiallyConsistent))
    }
    package var snapshot: Cluster { cluster.withLock { $0 } }

    /// Changes the cluster under the lock. Called by the apply role only.
    package func update<Result>(_ body: (inout Cluster) -> sending Result) -> sending Result {
        cluster.withLock { cluster in
            let result = body(&cluster)
            localLearns.store(
                Self.isLearner(localID, in: cluster), ordering: .sequentiallyConsistent)
            let number = Self.versionNumber(of: cluster)
            highestVersion.max(number, ordering: .sequentiallyConsistent)
            version.store(number, ordering: .sequentiallyConsistent)
            return result
        }
    }

    private static func isLearner(_ id: MemberID, in cluster: Cluster) -> Bool {
        cluster.member(id)?.isLearner ?? false
    }

    private static func release(_ number: UInt64) -> SemanticVersion? {
        guard number > 0 else { return nil }
        return SemanticVersion(major: Int(number >> 32), minor: Int(number & 0xFFFF_FFFF))
    }

    private static func versionNumber(of cluster: Cluster) -> UInt64 {
        guard let version = cluster.version.flatMap({ SemanticVersion($0) }) else { return 0 }
        return UInt64(version.major) << 32 | UInt64(version.minor)
    }
}
