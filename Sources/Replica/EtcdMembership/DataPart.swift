//  The parts of the data that members compare (Admission.md, "The comparison").

/// A part of a member's data that is compared by itself. The raw value is its name in log messages,
/// in metrics and in the admission record.
package enum DataPart: String, CaseIterable, Sendable {
    /// The v3 keys with their history.
    case keys
    /// Whether v3 authentication is enabled.
    case authentication
    /// The users with their roles, and the roles with their permissions.
    case users
    /// It counts because members reject the writes that carry a lower one.
    case authRevision = "auth revision"
    case leases
    /// The v2 keys and the v2 users.
    case v2Keys = "v2 keys"

    /// What an operator does about a difference, while all members run etcd-swift.
    package var cure: String {
        let recover: String =
            "stop each member that differs, and run `etcd-swift recover --from peers --data-dir "
            + "DIRECTORY` on it; see repair.md#members-with-different-keys"
        return switch self {
        case .keys:
            "read your keys from each member with --consistency=s, because the majority may be "
                + "wrong. If it is right, \(recover)"
        case .authentication, .authRevision:
            "run `etcdctl auth status` at each member. If the majority is right, \(recover)"
        case .users:
            "run `etcdctl user list` and `role get` at each member. If only the permissions of a "
                + "role differ, delete that role, add it again, and grant it to its users. "
                + "Otherwise, \(recover)"
        case .leases:
            "if you know the ID of a lease that only a minority has, revoke it through a member of "
                + "the majority, which answers that it is not found. Otherwise, \(recover)"
        case .v2Keys:
            "do not just set the v2 keys again, because their indexes would still differ. Save a "
                + "backup of each side, and \(recover)"
        }
    }

    /// The same while a member runs etcd. As a leader, it may let a member that rejoins replay the
    /// Raft log, and differ again.
    package static let cureBesideEtcd: String =
        "further writes may reach only some members; follow migration.md#members-have-diverged now"
}
