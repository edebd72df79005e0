//  Checks a gateway target that was found by DNS.

import EtcdHTTPClient
import EtcdProxy
import EtcdTLS
import NIOCore
import NIOHTTP1
import NIOPosix

/// Connects to a target. With a CA file, the target must have a certificate of one of its CAs;
/// without one, as in etcd, the TCP connection is sufficient.
struct GatewayTargetCheck: Sendable {
    private static let timeout = TimeAmount.seconds(5)

    /// A PEM file, or empty.
    let trustedCAFile: String

    /// Returns the error, or `nil` if the target is usable.
    func problem(with target: GatewayTarget) async -> String? {
        do {
            if trustedCAFile.isEmpty {
                let loop = MultiThreadedEventLoopGroup.singleton.next()
                let channel = try await ClientBootstrap.dial(
                    target.host, port: Int(target.port), on: loop
                ) {
                    $0.connectTimeout(Self.timeout)
                }.get()
                try await channel.close()
            } else {
                try await handshake(target)
            }
            return nil
        } catch {
            return "\(target.address) failed to dial (\(error))"
        }
    }

    /// Any HTTP response proves that the TLS handshake succeeded.
    private func handshake(_ target: GatewayTarget) async throws {
        var options = TLSOptions()
        options.trustedCAFile = trustedCAFile
        options.dials = true
        let group = MultiThreadedEventLoopGroup.singleton
        let client = HTTPClient(loops: group, tls: try TLSContext(options) { _ in })
        defer { client.shutdown() }
        _ = try await client.execute(
            HTTPClientRequest(origin: "https://\(target.address)", target: "/version"),
            on: group.next(), timeout: GatewayTargetCheck.timeout, maximumBody: 64 << 10
        ).get()
    }
}
