//  A TCP forwarder: accepts connections and forwards their bytes to one of several targets.

import EtcdHTTPClient
package import EtcdHTTPServer
package import EtcdNet
package import Logging
import NIOCore
import NIOPosix
import RuntimeCore

/// The server of `gateway start`, which forwards TCP connections to members. Safe to use from any
/// thread.
package final class TCPGateway: Sendable {
    /// Timeout for connecting to a target.
    private static let dialSeconds: Int64 = 10

    private let targets: Locked<GatewayTargets>
    private let retryDelay: TimeAmount
    private let logger: Logger

    /// - Parameter retryMilliseconds: time after which a failed target is tried again; 0 for etcd's
    ///   five minutes.
    package init(_ targets: [GatewayTarget], retryMilliseconds: UInt64, logger: Logger) {
        self.targets = Locked(GatewayTargets(targets))
        retryDelay =
            retryMilliseconds == 0
            ? .minutes(5) : .milliseconds(Int64(clamping: min(retryMilliseconds, 1 << 50)))
        self.logger = logger
    }

    /// Binds the address and starts forwarding. Throws `ListenError`.
    ///
    /// - Parameter maxConnections: the maximum number of client connections; further ones wait in
    ///   the kernel's queue.
    package func listen(
        _ address: ListenAddress, loops: EventLoops, maxConnections: Int
    ) async throws -> Listener {
        try await Listener.bind(address, loops: loops, maxConnections: maxConnections) { channel in
            try self.serve(channel)
        }
    }

    /// Sets up an accepted connection. Called on its event loop, before the first read.
    private func serve(_ channel: any Channel) throws {
        // Do not read before the connection to a target exists.
        try channel.syncOptions?.setOption(.autoRead, value: false)
        let inner = GlueHandler()
        try channel.pipeline.syncOperations.addHandler(inner)
        inner.onActive = { [unowned inner] in self.connect(inner, channel) }
    }

    /// Tries each target at most once. Closes the client's connection if none is left.
    private func connect(_ pipe: GlueHandler, _ channel: any Channel, tried: Set<Int> = []) {
        let picked = targets.withLock { targets in
            var random = SystemRandomNumberGenerator()
            return targets.pick(except: tried, using: &random).map { ($0, targets.all[$0]) }
        }
        guard let (index, target) = picked else { return channel.close(promise: nil) }
        let loop = channel.eventLoop
        TCPGateway.dial(target, on: loop) { outgoing in
            try outgoing.pipeline.syncOperations.addHandler(GlueHandler())
        }.assumeIsolated().whenComplete { result in
            switch result {
            case .success(let outgoing):
                self.activate(index, target)
                // The new channel becomes active only after this callback, and ignores earlier
                // requests to read.
                loop.assumeIsolated().execute { pipe.join(outgoing) }
            case .failure(let error):
                self.deactivate(index, target, on: loop, because: error)
                if channel.isActive { self.connect(pipe, channel, tried: tried.union([index])) }
            }
        }
    }

    private static func dial(
        _ target: GatewayTarget, on loop: any EventLoop,
        prepare: @escaping @Sendable (any Channel) throws -> Void
    ) -> EventLoopFuture<any Channel> {
        ClientBootstrap.dial(target.host, port: Int(target.port), on: loop) { bootstrap in
            bootstrap.connectTimeout(.seconds(dialSeconds))
                .channelOption(.autoRead, value: false)
                .channelOption(.allowRemoteHalfClosure, value: true)
                .channelOption(.writeBufferWaterMark, value: GlueHandler.waterMark)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try prepare(channel) }
                }
        }
    }

    // MARK: Targets that fail

    private func deactivate(
        _ index: Int, _ target: GatewayTarget, on loop: any EventLoop, because error: any Error
    ) {
        if targets.withLock({ $0.deactivate(index) }) {
            logger.warning("deactivated endpoint", metadata: metadata(target, error))
        }
        scheduleRetry(index, target, on: loop)
    }

    private func activate(_ index: Int, _ target: GatewayTarget) {
        guard targets.withLock({ $0.activate(index) }) else { return }
        logger.info("activated", metadata: ["address": "\(target.address)"])
    }

    private func scheduleRetry(_ index: Int, _ target: GatewayTarget, on loop: any EventLoop) {
        guard targets.withLock({ $0.beginRetry(index) }) else { return }
        loop.scheduleTask(in: retryDelay) { self.retry(index, target, on: loop) }
    }

    private func retry(_ index: Int, _ target: GatewayTarget, on loop: any EventLoop) {
        TCPGateway.dial(target, on: loop) { _ in }.whenComplete { result in
            self.targets.withLock { $0.endRetry(index) }
            switch result {
            case .success(let channel):
                channel.close(promise: nil)
                self.activate(index, target)
            case .failure(let error):
                self.logger.warning(
                    "failed to activate endpoint (stay inactive for another interval)",
                    metadata: self.metadata(target, error))
                self.deactivate(index, target, on: loop, because: error)
            }
        }
    }

    private func metadata(_ target: GatewayTarget, _ error: any Error) -> Logger.Metadata {
        [
            "address": "\(target.address)",
            "interval": "\(retryDelay.nanoseconds / 1_000_000)ms",
            "error": "\(error)",
        ]
    }
}
