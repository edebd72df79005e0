//  Reads the peer traffic of a member that runs etcd, which reports it only at `/metrics`.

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
