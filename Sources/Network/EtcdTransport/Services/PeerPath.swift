//  Parses request targets of the peer port (Protocol/peer-and-disk.md 2).

import EtcdMembership

/// The kinds of requests that the peer port serves, by their paths.
enum PeerPath: Equatable {
    case message
    case stream(PeerStreamKind?, from: Substring)
    case snapshot
    case probing
    case members
    case promote(Substring)
    case hashKV
    case status
    case leaseKeepAlive
    case leaseKeepAlives
    case leaseTimes
    case leaseTimeToLive
    case version
    case downgradeEnabled
    case unknown

    init(_ target: String) {
        let path = target.prefix { $0 != "?" }
        switch path {
        case "/raft": self = .message
        case "/raft/snapshot": self = .snapshot
        case "/raft/probing": self = .probing
        case "/members": self = .members
        case "/members/hashkv": self = .hashKV
        // The next three are not in etcd.
        case "/members/status": self = .status
        case "/leases/renewals": self = .leaseKeepAlives
        case "/leases/times": self = .leaseTimes
        case "/leases": self = .leaseKeepAlive
        case "/leases/internal": self = .leaseTimeToLive
        case "/version": self = .version
        case "/downgrade/enabled": self = .downgradeEnabled
        case _ where path.hasPrefix("/raft/stream/"):
            let parts = path.dropFirst("/raft/stream/".count)
                .split(separator: "/", omittingEmptySubsequences: false)
            self = .stream(
                parts.count == 2 ? PeerStreamKind(rawValue: String(parts[0])) : nil,
                from: parts.last ?? "")
        case _ where path.hasPrefix("/members/promote/"):
            self = .promote(path.dropFirst("/members/promote/".count))
        default: self = .unknown
        }
    }

    /// The only allowed method, or `nil` if all are allowed.
    var method: String? {
        switch self {
        case .message, .snapshot, .promote, .leaseKeepAlive, .leaseKeepAlives, .leaseTimes,
            .leaseTimeToLive:
            "POST"
        case .stream, .members, .hashKV, .status, .version, .downgradeEnabled:
            "GET"
        case .probing, .unknown: nil
        }
    }

    /// Whether a 405 response names the allowed method; etcd's does not for leases.
    var reportsMethod: Bool {
        switch self {
        case .leaseKeepAlive, .leaseTimeToLive: false
        default: true
        }
    }
}
