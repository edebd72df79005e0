//  The content of `setup.json`: the members and teams of a cluster, and their certificates.

import EtcdTLS

struct SetupRecord: Codable {
    static let currentFormat: Int = 2

    struct Member: Codable {
        var place: MemberPlace
        var user: String
    }

    struct Team: Codable {
        /// The name of the team's role and files.
        let name: String
        var user: String
        /// `nil` if root has set one that the directory does not know.
        var password: String?
        /// The passwords that root has replaced, and that a restore may bring back.
        var formerPasswords: [String]?
        /// False until the cluster is known to have its user, and authentication.
        var hasCertificate: Bool

        mutating func changePassword(to new: String?) {
            formerPasswords = ((formerPasswords ?? []) + [password].compactMap(\.self))
                .filter { $0 != new }
            password = new
        }
    }

    /// A certificate. It stays in the record after its end, because a clock may be wrong.
    struct Issued: Codable {
        enum Kind: String, Codable { case admin, member, peer, team }

        let kind: Kind
        let holder: String
        let user: String
        let serial: SerialNumber
        /// The last second of its validity, in seconds since 1970.
        let end: Int
    }

    /// The entries of both revocation lists. None is ever deleted.
    struct Revoked: Codable {
        var clients: [SerialNumber] = []
        var peers: [SerialNumber] = []

        func contains(_ issued: Issued) -> Bool {
            (issued.kind == .peer ? peers : clients).contains(issued.serial)
        }

        mutating func add(_ serial: SerialNumber, isOfPeer: Bool) {
            if isOfPeer, !peers.contains(serial) { peers.append(serial) }
            if !isOfPeer, !clients.contains(serial) { clients.append(serial) }
        }
    }

    private(set) var format: Int = currentFormat
    let token: String
    var members: [Member] = []
    var teams: [Team] = []
    /// The users of removed and replaced members and teams. Their certificates would work again if
    /// a user got the same name, so these names are never used again.
    private(set) var retiredUsers: [String] = []
    /// In the order of their creation.
    var issued: [Issued] = []
    var revoked: Revoked = Revoked()
    /// Grows with each set of files for the machines. It is at least the time of their creation, so
    /// that it also grows in a copy of the directory.
    var generation: Int = 0
    /// The last valid content of `cluster.conf`.
    var settings: ClusterSettings = ClusterSettings()

    var endpoints: [String] { members.map(\.place.clientURL) }

    /// The newest certificates of the administrator and of the teams.
    var clientCertificates: [Issued] {
        (["root"] + teams.map(\.user)).compactMap { user in issued.last { $0.user == user } }
    }

    /// Returns the name for a new user: `base`, or else `base~2` and so on.
    ///
    /// - Parameter taken: the users of the cluster. `base` itself is returned even if it is taken.
    func newUser(_ base: String, taken: [String] = []) -> String {
        if retiredUsers(base).isEmpty { return base }
        var number = 2
        while (retiredUsers + taken).contains("\(base)~\(number)") { number += 1 }
        return "\(base)~\(number)"
    }

    func retiredUsers(_ base: String) -> [String] {
        retiredUsers.filter { $0 == base || $0.hasPrefix(base + "~") }
    }

    mutating func retire(_ user: String) {
        retiredUsers.append(user)
        revokeCertificates(of: user)
    }

    mutating func revokeCertificates(of user: String) {
        for each in issued where each.user == user {
            revoked.add(each.serial, isOfPeer: each.kind == .peer)
        }
    }
}

extension SetupRecord {
    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        let stored = try fields.decode(Int.self, forKey: .format)
        guard (1...Self.currentFormat).contains(stored) else {
            throw DecodingError.dataCorruptedError(
                forKey: .format, in: fields,
                debugDescription: "this release reads only the formats up to \(Self.currentFormat)")
        }
        token = try fields.decode(String.self, forKey: .token)
        members = try fields.decode([Member].self, forKey: .members)
        teams = try fields.decode([Team].self, forKey: .teams)
        issued = try fields.decode([Issued].self, forKey: .issued)
        if stored > 1 {
            revoked = try fields.decode(Revoked.self, forKey: .revoked)
            generation = try fields.decode(Int.self, forKey: .generation)
            settings = try fields.decode(ClusterSettings.self, forKey: .settings)
        }
        for user in try fields.decode([String].self, forKey: .retiredUsers) { retire(user) }
    }
}

extension SerialNumber: Codable {
    package init(from decoder: any Decoder) throws {
        let value = try decoder.singleValueContainer()
        guard let serial = SerialNumber(text: try value.decode(String.self)) else {
            throw DecodingError.dataCorruptedError(
                in: value, debugDescription: "it is not a serial number in hexadecimal")
        }
        self = serial
    }

    package func encode(to encoder: any Encoder) throws { try description.encode(to: encoder) }
}
