//  Reads the peer traffic and the revisions of a member that runs etcd, which reports them only at
//  `/metrics`.

package import EtcdMembership
import Raft

extension PeerTraffic {
    private static let memberPrefix = "etcd_server_id{server_id=\""
    private static let receivedPrefix = "etcd_network_peer_received_bytes_total{From=\""

    /// Parses the text of `/metrics`. Returns `nil` if it has no member ID, as with a proxy.
    package init?(metrics page: [UInt8]) {
        let lines = page.split(separator: UInt8(ascii: "\n"))
        func samples(_ prefix: String) -> [(MemberID, Double)] {
            lines.filter { $0.starts(with: prefix.utf8) }.compactMap { line in
                let rest = String(decoding: line.dropFirst(prefix.utf8.count), as: UTF8.self)
                guard let id = MemberID(hexadecimal: rest.prefix { $0 != "\"" }),
                    let value = rest.split(separator: " ").last.flatMap({ Double($0) })
                else { return nil }
                return (id, value)
            }
        }
        guard let member = samples(Self.memberPrefix).first?.0 else { return nil }
        self.init(
            member: member,
            receivedBytes: Dictionary(samples(Self.receivedPrefix)) { first, _ in first })
    }
}

extension PeerRevisions {
    /// Parses the text of `/metrics`. Returns `nil` if it is not that of `member`, as happens when
    /// all members advertise `localhost`.
    init?(metrics page: [UInt8], of member: MemberID) {
        let lines = page.split(separator: UInt8(ascii: "\n"))
        func value<Number: BinaryInteger>(_ name: String) -> Number? {
            lines.first { $0.starts(with: "\(name) ".utf8) }
                .flatMap { Double(String(decoding: $0.dropFirst(name.count + 1), as: UTF8.self)) }
                .flatMap { Number(exactly: $0) }
        }
        guard PeerTraffic(metrics: page)?.member == member,
            let applied: UInt64 = value("etcd_server_proposals_applied_total")
        else { return nil }
        self.init(
            applied: LogIndex(applied), keys: value("etcd_debugging_mvcc_current_revision"),
            auth: value("etcd_debugging_auth_revision"))
    }
}
