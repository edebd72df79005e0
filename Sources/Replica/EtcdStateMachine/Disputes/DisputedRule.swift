//  The rules of apply on which releases of etcd disagree (ApplyHistory.md).

import EtcdAuth
import EtcdMVCC
import EtcdProto
package import Raft
package import RuntimeCore

/// A kind of Raft entry that some releases of etcd apply in another way than etcd-swift, or that
/// crashes them. The raw value describes the entry in errors, logs and metrics.
package enum DisputedRule: String, Sendable {
    case transactionPermission = "a transaction that lacks a permission"
    case transactionRange = "a write transaction whose read fails"
    case emptyRange = "a write transaction with an empty key range"
    case unknownSortTarget = "a write transaction with an unknown sort target"
    case putOfDeletedKey = "a transaction that keeps the value or lease of a key that it deletes"
    case nestedPutWithoutSpace = "a nested put during the alarm NOSPACE"
    case staleRevocation = "a revocation of a lease with an old auth revision"
    case deniedWriteDuringAlarm = "a denied write during an alarm"
    case deniedAuthChangeDuringAlarm = "a denied change of users or roles during an alarm"
    case writeAfterBothAlarms = "a write after the alarms NOSPACE and CORRUPT"
    case leaseAfterBothAlarms = "a lease request after the alarms NOSPACE and CORRUPT"
    case unknownAlarm = "an alarm of an unknown type"
    case longLease = "a lease with too large a TTL"
    case emptyPermission = "a permission for an empty key range"
    case invalidName = "an invalid name of a user or role"
    case invalidPassword = "a password or hash that cannot be stored"
    case passwordOfOldUser = "a new password for a user that etcd 3.3 has created"
    case laterAuthRevision = "a request with an auth revision that this member has not reached"
    case earlierAuthRevision = "a request with an old auth revision"
    case learnerUpdate = "new peer URLs for a learner"
    case invalidPeerURLs = "invalid peer URLs for a member"
    case directoryUpdate = "an update of a v2 directory"

    /// A part of the replicated state.
    package enum Subject: Sendable {
        case keys
        case authRevision
        /// Leases, alarms, members or v2 keys, of which etcd tells its peers no hash.
        case other
    }

    /// What may differ between the members after such an entry.
    package var subject: Subject {
        switch self {
        case .transactionPermission, .transactionRange, .emptyRange, .unknownSortTarget,
            .putOfDeletedKey, .nestedPutWithoutSpace, .staleRevocation, .deniedWriteDuringAlarm,
            .writeAfterBothAlarms:
            .keys
        case .deniedAuthChangeDuringAlarm, .emptyPermission, .invalidName, .invalidPassword,
            .passwordOfOldUser, .laterAuthRevision, .earlierAuthRevision:
            .authRevision
        case .leaseAfterBothAlarms, .unknownAlarm, .longLease, .learnerUpdate, .invalidPeerURLs,
            .directoryUpdate:
            .other
        }
    }

    /// Returns whether this release of etcd may apply such an entry in another way.
    package func concerns(_ release: SemanticVersion) -> Bool {
        switch self {
        case .transactionPermission: release.lacksFix(of: (4, 44), (5, 30), (6, 11))
        case .transactionRange: release < .etcd37
        case .staleRevocation: release.lacksFix(of: (4, 27), (5, 10))
        // The write may be a transaction that older releases also permit without an alarm.
        case .deniedWriteDuringAlarm:
            release.lacksFix(of: (5, 36)) || Self.transactionPermission.concerns(release)
        case .deniedAuthChangeDuringAlarm: release.lacksFix(of: (5, 36))
        case .writeAfterBothAlarms, .leaseAfterBothAlarms, .unknownAlarm: release < .etcd36
        case .longLease: release.lacksFix(of: (3, 2))
        case .emptyPermission: release.lacksFix(of: (4, 25), (5, 8))
        case .passwordOfOldUser: release >= .etcd35 && release.lacksFix(of: (5, 8))
        case .earlierAuthRevision: release.lacksFix(of: (3, 21), (4, 8))
        case .learnerUpdate: release.lacksFix(of: (5, 31), (6, 12))
        case .directoryUpdate: release.line == .etcd35
        case .emptyRange, .unknownSortTarget, .putOfDeletedKey, .nestedPutWithoutSpace,
            .invalidName, .invalidPassword, .laterAuthRevision, .invalidPeerURLs:
            true
        }
    }
}

extension SemanticVersion {
    /// Returns whether this release is older than a fix.
    ///
    /// - Parameter releases: the first releases of etcd 3 with the fix, in ascending order. Later
    ///   minor versions have it from the beginning, and earlier ones never got it.
    package func lacksFix(of releases: (minor: Int, patch: Int)...) -> Bool {
        guard let first = releases.first(where: { $0.minor >= minor }) else { return false }
        return self < SemanticVersion(major: 3, minor: first.minor, patch: first.patch)
    }
}

/// An applied entry that falls under a disputed rule.
package struct DisputedEntry: Sendable, Equatable {
    package let rule: DisputedRule
    package let index: LogIndex
    /// This member's revision after the entry.
    package let revision: Int64
}

/// The disputed entries that this process has applied. They never influence the replicated state.
/// Callable from any thread.
package final class DisputedEntries: Sendable {
    private let entries = Locked<[DisputedEntry]>([])
    /// The peers that may have applied an entry in another way, and could not be compared since.
    package let unverified = Locked<[(peer: MemberID, rule: DisputedRule)]>([])

    /// The last entry of each rule, in the order of the Raft log.
    package var latest: [DisputedEntry] { entries.withLock { $0 } }

    func add(_ entry: DisputedEntry) {
        entries.withLock { $0 = $0.filter { $0.rule != entry.rule } + [entry] }
    }

    func withdraw(_ rule: DisputedRule) { entries.withLock { $0.removeAll { $0.rule == rule } } }
}

extension V3State {
    /// Notes that the entry which has just been applied falls under `rule`.
    func note(_ rule: DisputedRule, at index: LogIndex) {
        guard index > appliedIndex else { return }
        views.disputes.add(
            DisputedEntry(rule: rule, index: index, revision: store.reader.currentRevision))
    }

    /// Compares the auth revision in a peer's request with this member's. Call it before the
    /// request is applied.
    ///
    /// A lower revision is normal right after a change of users or roles. So that doubt ends when
    /// the same peer proposes a request with the current revision, as it does for a retry.
    func noteAuthRevision(of header: RequestHeader, at index: LogIndex) {
        guard header.authRevision != 0 else { return }
        // A signed token has its own revision, which says nothing about the peer.
        if case .signed = auth.tokens { return }
        let proposer = header.id >> 48
        if header.authRevision > auth.revision {
            note(.laterAuthRevision, at: index)
        } else if header.authRevision < auth.revision, auth.isEnabled {
            staleProposers.insert(proposer)
            note(.earlierAuthRevision, at: index)
        } else if staleProposers.remove(proposer) != nil, staleProposers.isEmpty {
            views.disputes.withdraw(.earlierAuthRevision)
        }
    }
}
