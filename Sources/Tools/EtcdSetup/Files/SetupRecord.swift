//  The content of `setup.json`: the members and teams of a cluster, and their certificates.

struct SetupRecord: Codable {
    static let currentFormat: Int = 1

    struct Member: Codable {
        var place: MemberPlace
        let user: String
    }

    struct Team: Codable {
        /// The name of the team's role and files.
        let name: String
        let user: String
        let password: String
        /// False until the cluster is known to have its user, and authentication.
        var hasCertificate: Bool
    }

    /// A certificate that may still be valid.
    struct Issued: Codable {
        enum Kind: String, Codable { case admin, member, peer, team }

        let kind: Kind
        let holder: String
        let user: String
        let serial: String
        /// The last second of its validity, in seconds since 1970.
        let end: Int

        var serialBytes: [UInt8] {
            serial.matches(of: /../).compactMap { UInt8($0.output, radix: 16) }
        }
    }

    var format: Int = currentFormat
    let token: String
    var members: [Member] = []
    var teams: [Team] = []
    /// The users of removed members and teams. Their certificates would work again if a user got
    /// the same name, so these names are never used again.
    var retiredUsers: [String] = []
    /// In the order of their creation.
    var issued: [Issued] = []

    var endpoints: [String] { members.map(\.place.clientURL) }

    /// Returns the name for a new user: `base`, or else `base~2` and so on.
    func newUser(_ base: String) -> String {
        let earlier = retiredUsers(base).count
        return earlier == 0 ? base : "\(base)~\(earlier + 1)"
    }

    func retiredUsers(_ base: String) -> [String] {
        retiredUsers.filter { $0 == base || $0.hasPrefix(base + "~") }
    }
}
