//  The settings that `setup` gives to a member.

import EtcdToolSupport

struct MemberConfiguration {
    /// Where a member has its files.
    struct Paths {
        static let packaged: Paths = Paths(tls: "/etc/etcd-swift/tls", data: "/var/lib/etcd-swift")

        let tls: String
        let data: String
    }

    /// When `install` writes a setting. It keeps the operator's value at all other times.
    enum Occasion {
        /// The identity and the protection of the member.
        case always
        /// Every time, although a running member goes on with the old value.
        case untilRestart
        /// Every time, unless the member has `ETCD_JOIN`.
        case withoutJoin
        case firstInstallation
        case ifMissing
        /// If it is missing at the first installation, or `cluster.conf` does not have it any more.
        case asDefault
    }

    let own: MemberPlace
    let members: [MemberPlace]
    let token: String

    /// The variables that `cluster.conf` may not set.
    static var reservedKeys: [String] {
        let place = MemberPlace(name: "", hosts: [""])
        return MemberConfiguration(own: place, members: [], token: "").assignments(in: .packaged)
            .map(\.key).filter { !$0.hasPrefix("ETCD_AUTO_COMPACTION_") }
    }

    func assignments(in paths: Paths) -> [(key: String, value: String, occasion: Occasion)] {
        let cluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
        return [
            ("ETCD_NAME", own.name, .always),
            ("ETCD_DATA_DIR", paths.data, .asDefault),
            ("ETCD_LISTEN_PEER_URLS", "https://\(own.listenHost):2380", .firstInstallation),
            ("ETCD_LISTEN_CLIENT_URLS", "https://\(own.listenHost):2379", .firstInstallation),
            ("ETCD_LISTEN_METRICS_URLS", "http://\(own.listenHost):2381", .firstInstallation),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", own.peerURL, .always),
            ("ETCD_ADVERTISE_CLIENT_URLS", own.clientURL, .firstInstallation),
            ("ETCD_INITIAL_CLUSTER", cluster, .withoutJoin),
            ("ETCD_INITIAL_CLUSTER_STATE", "auto", .firstInstallation),
            ("ETCD_INITIAL_CLUSTER_TOKEN", token, .firstInstallation),
            ("ETCD_CERT_FILE", "\(paths.tls)/member.crt", .always),
            ("ETCD_KEY_FILE", "\(paths.tls)/member.key", .always),
            ("ETCD_TRUSTED_CA_FILE", "\(paths.tls)/ca.crt", .always),
            ("ETCD_CLIENT_CERT_AUTH", "true", .always),
            ("ETCD_REQUIRE_AUTH", "true", .untilRestart),
            ("ETCD_CLIENT_CRL_FILE", "\(paths.tls)/client.crl", .ifMissing),
            ("ETCD_PEER_CERT_FILE", "\(paths.tls)/peer.crt", .always),
            ("ETCD_PEER_KEY_FILE", "\(paths.tls)/peer.key", .always),
            ("ETCD_PEER_TRUSTED_CA_FILE", "\(paths.tls)/peer-ca.crt", .always),
            ("ETCD_PEER_CLIENT_CERT_AUTH", "true", .always),
            ("ETCD_PEER_CRL_FILE", "\(paths.tls)/peer.crl", .always),
            ("ETCD_AUTO_COMPACTION_MODE", "quota", .asDefault),
            ("ETCD_AUTO_COMPACTION_RETENTION", "10m", .asDefault),
        ]
    }
}

extension MemberConfiguration {
    /// Reads the settings of an archive. Throws if one is not as `setup` writes it.
    init(_ values: [String: String]) throws(ToolError) {
        members = try (values["ETCD_INITIAL_CLUSTER"] ?? "").split(separator: ",").map {
            entry throws(ToolError) in
            try MemberPlace(String(entry.replacing("=https://", with: "=").dropLast(":2380".count)))
        }
        try MemberPlace.checkDistinct(members)
        token = try MemberPlace.name(values["ETCD_INITIAL_CLUSTER_TOKEN"] ?? "")
        guard let own = members.first(where: { $0.name == values["ETCD_NAME"] }) else {
            throw ToolError("its ETCD_NAME is not in its ETCD_INITIAL_CLUSTER")
        }
        self.own = own
        var changed = values
        for setting in assignments(in: .packaged) where changed[setting.key] == setting.value {
            changed[setting.key] = nil
        }
        if let key = changed.keys.min() {
            throw ToolError(
                "its setting \(key) is not from setup; put your own settings into "
                    + ClusterSettings.fileName)
        }
    }
}
