//  The names that are reserved for the users of members.

package enum SetupUser {
    /// Begins the common name, and so the user, of each member from `setup`. No name of a team has
    /// a `~`.
    package static let memberPrefix: String = "etcd-member~"
}
