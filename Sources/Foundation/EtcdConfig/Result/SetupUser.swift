//  The mark by which a member knows that `setup` has made its certificate.

package enum SetupUser {
    /// Begins the common name, and so the user, of each member. No name of a team has a `~`.
    package static let memberPrefix: String = "etcd-member~"
}
