//  Checks a gateway target that was found by DNS.

import EtcdHTTPClient
import EtcdProxy
import EtcdTLS
import NIOCore
import NIOHTTP1
import NIOPosix

/// A test connection to an endpoint. With a CA file, the endpoint must present a certificate signed
/// by one of these CAs. Without a CA file, a TCP connection is enough, as in etcd.
struct GatewayTargetCheck: Sendable {
    private static let timeout = TimeAmount.seconds(5)

    /// The path of a PEM file with CA certificates; may be empty.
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
