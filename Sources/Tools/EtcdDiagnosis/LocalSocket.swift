//  Reads the local socket of a member, and ignores the sockets that imitate it.

import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdTools
import Glibc
import NIOCore
import RuntimeCore
import RuntimePosix

/// The local socket of the member with a client URL.
///
/// Every user can create a socket of any name in the abstract name space. So a socket is read only
/// if the kernel says that its user is one who runs members.
struct LocalSocket {
    private let path: String
    private let users: Set<UInt32>

    /// - Parameters:
    ///   - dataDirectory: the member's data directory, if it is known.
    ///   - trustsPort: whether to trust the user who listens at `url`. Pass true only if the caller
    ///     would believe any response from that port.
    init(_ url: ConfigURL, dataDirectory: String = "", trustsPort: Bool) {
        path = MemberWait.socketPath(host: url.host, port: Int(url.port))
        let services = ["etcd-swift", "etcd"].map { Ownership(user: $0)?.user }
        // A relative path may lead to a directory that another user has prepared.
        let data = dataDirectory.hasPrefix("/") ? Ownership(of: dataDirectory)?.user : nil
        // In a container, process 1 is the member.
        let first = Self.rows("/proc/1/status").first { $0.first == "Uid:" }
            .flatMap { $0.count > 2 ? UInt32($0[2]) : nil }
        let port = trustsPort ? Self.listener(at: url) : nil
        users = Set(([0, geteuid(), data, first, port] + services).compactMap(\.self))
    }

    /// Returns the response to a GET request; `nil` if no socket of a trusted user responds.
    func get(_ target: String, timeout: TimeAmount, on loop: any EventLoop) async
        -> HTTPClientResponse?
    {
        let client = HTTPClient(loops: loop, tls: nil)
        defer { client.shutdown() }
        // If the usual name was taken, the member's socket has a suffix. The kernel prints each
        // zero byte as `@`: the first byte of a name, and its padding.
        let prefix = "@\(path.dropFirst())-"
        let others = Self.rows("/proc/net/unix").compactMap(\.last).filter { $0.hasPrefix(prefix) }
        for name in [path] + Set(others).sorted().map({ "\0" + $0.filter { $0 != "@" } }) {
            var request = HTTPClientRequest(origin: "unix://\(name)", target: target)
            request.serverUsers = users
            let response = try? await client.execute(
                request, on: loop, timeout: timeout, maximumBody: 64 << 10
            ).get()
            if let response { return response }
        }
        return nil
    }

    /// Returns the user of the TCP socket that receives the connections to `url`, if one does.
    private static func listener(at url: ConfigURL) -> UInt32? {
        let port = String(0x1_0000 + Int(url.port), radix: 16, uppercase: true).dropFirst()
        let listening = (rows("/proc/net/tcp") + rows("/proc/net/tcp6")).filter {
            $0.count > 7 && $0[3] == "0A" && $0[1].hasSuffix(":\(port)")
        }
        for address in HostAddresses.resolve(url.host) + ["0.0.0.0", "::"] {
            // The kernel prints an address as 32-bit words in the machine's byte order.
            var words = [UInt32](repeating: 0, count: address.contains(":") ? 4 : 1)
            inet_pton(address.contains(":") ? AF_INET6 : AF_INET, address, &words)
            let digits = words.map {
                String(1 << 32 + UInt64($0), radix: 16, uppercase: true).dropFirst()
            }
            if let row = listening.first(where: { $0[1] == "\(digits.joined()):\(port)" }) {
                return UInt32(row[7])
            }
        }
        return nil
    }

    /// Returns the words of each line of a file; nothing if it cannot be read.
    private static func rows(_ path: String) -> [[String]] {
        ((try? PosixFileSystem().readToEnd(path)) ?? []).split(separator: 10).map { line in
            line.split { $0 == 32 || $0 == 9 }.map { String(decoding: $0, as: UTF8.self) }
        }
    }
}
