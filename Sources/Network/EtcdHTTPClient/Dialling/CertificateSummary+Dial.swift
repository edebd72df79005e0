//  Fetches the certificates of a server.

package import EtcdTLS
package import NIOCore
import NIOPosix

extension CertificateSummary {
    /// Connects to a server, and returns the certificates that it presents, without verifying them.
    /// Completes the handshake, so that the server logs no error unless it rejects the client.
    ///
    /// - Parameters:
    ///   - origin: `https://host:port` or `unixs://path`.
    ///   - options: contain the certificate of this client.
    /// - Returns: a future of `loop`.
    package static func presented(
        by origin: String, _ options: TLSOptions, timeout: TimeAmount, on loop: any EventLoop
    ) -> EventLoopFuture<[CertificateSummary]> {
        let promise = loop.makePromise(of: [CertificateSummary].self)
        let address: HTTPClientAddress
        let addHandlers: @Sendable (any Channel) throws -> Void
        do {
            address = try HTTPClientAddress(origin: origin)
            addHandlers = try inspection(of: address.secureHost ?? "", options, into: promise)
        } catch {
            promise.fail(error)
            return promise.futureResult
        }
        ClientBootstrap.dial(address, on: loop) { bootstrap in
            bootstrap.connectTimeout(timeout)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try addHandlers(channel) }
                }
        }.whenComplete { result in
            switch result {
            case .failure(let error): promise.fail(error)
            case .success(let channel):
                let limit = loop.scheduleTask(in: timeout) { channel.close(promise: nil) }
                channel.closeFuture.whenComplete { _ in
                    limit.cancel()
                    // Without effect if the certificates have arrived.
                    promise.fail(HTTPClientError(.closed, "\(origin): no TLS handshake"))
                }
            }
        }
        return promise.futureResult
    }
}
