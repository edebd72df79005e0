//  An HTTP/1.1 client for requests to peers, discovery services and proxied members.

package import EtcdNet
package import EtcdTLS
package import NIOCore
import NIOHTTP1

/// An HTTP/1.1 client. It runs each exchange (a request and its response) on an event loop that the
/// caller chooses, and keeps idle connections for further exchanges with the same server on the
/// same loop. Callable from any thread.
package final class HTTPClient: Sendable {
    private let tls: TLSContext?
    private let localAddress: SocketAddress?
    private let pools: [ObjectIdentifier: NIOLoopBoundBox<HTTPClientPool>]

    /// - Parameters:
    ///   - loops: the event loops that keep idle connections; other loops close them after each
    ///     exchange.
    ///   - tls: for origins with `https`, which are rejected without it.
    ///   - idleConnectionsMax: idle connections kept per loop and server; `nil` for the number that
    ///     suits peers.
    ///   - localAddress: from which to connect, with port 0; `nil` for the system's choice.
    package init(
        loops: [any EventLoop], tls: TLSContext? = nil, idleConnectionsMax: Int? = nil,
        localAddress: SocketAddress? = nil
    ) {
        self.tls = tls
        self.localAddress = localAddress
        var pools: [ObjectIdentifier: NIOLoopBoundBox<HTTPClientPool>] = [:]
        for loop in loops {
            pools[ObjectIdentifier(loop)] = .makeBoxSendingValue(
                HTTPClientPool(
                    loop: loop, tls: tls, localAddress: localAddress,
                    idleMax: idleConnectionsMax ?? HTTPClientPool.defaultIdleMax), eventLoop: loop)
        }
        self.pools = pools
    }

    /// Creates a client for exchanges on one event loop, or on those of a group.
    package convenience init(
        loops: any EventLoopGroup, tls: TLSContext? = nil, idleConnectionsMax: Int? = nil,
        localAddress: SocketAddress? = nil
    ) {
        self.init(
            loops: Array(loops.makeIterator()), tls: tls, idleConnectionsMax: idleConnectionsMax,
            localAddress: localAddress)
    }

    /// Creates a client for exchanges on any of the process's event loops.
    package convenience init(
        loops: EventLoops, tls: TLSContext? = nil, idleConnectionsMax: Int? = nil,
        localAddress: SocketAddress? = nil
    ) {
        self.init(
            loops: loops.all, tls: tls, idleConnectionsMax: idleConnectionsMax,
            localAddress: localAddress)
    }

    /// Runs one exchange. The future belongs to `loop` and fails with `HTTPClientError` only.
    ///
    /// If the server has closed a reused connection, the request is sent again over a new one. This
    /// requires that no response has begun and that the request may be retried according to
    /// `isRepeatable` or its method.
    ///
    /// - Parameters:
    ///   - timeout: for the dial, which begins after the DNS lookup, and again for the exchange. If
    ///     at least 64 KiB were transferred when the timeout expires, it starts again.
    ///   - maximumBody: bytes; a longer response fails as `.tooLarge`.
    package func execute(
        _ request: HTTPClientRequest, on loop: any EventLoop, timeout: TimeAmount, maximumBody: Int
    ) -> EventLoopFuture<HTTPClientResponse> {
        let promise = loop.makePromise(of: HTTPClientResponse.self)
        let address: HTTPClientAddress
        do throws(HTTPClientError) {
            address = try Self.address(of: request)
        } catch {
            promise.fail(error)
            return promise.futureResult
        }
        let pools = self.pools
        let start: @Sendable () -> Void = { [self] in
            let pool = pools[ObjectIdentifier(loop)]?.value
            HTTPClientCall(
                request, to: address, pool: pool ?? temporaryPool(loop),
                keepsConnection: pool != nil, timeout: timeout, maximumBody: maximumBody,
                promise: promise
            ).start()
        }
        if loop.inEventLoop {
            start()
        } else {
            loop.execute(start)
        }
        return promise.futureResult
    }

    /// Opens a response stream of unlimited duration, on a connection of its own. Call it on
    /// `loop`.
    ///
    /// The delegate is retained until `ended`. It is not called before this function returns, nor
    /// after `cancel`.
    ///
    /// - Parameter connectTimeout: for the dial, and again until the response head arrives.
    package func openStream(
        _ request: HTTPClientRequest, on loop: any EventLoop, connectTimeout: TimeAmount,
        delegate: any HTTPClientStreamDelegate
    ) -> any HTTPClientStream {
        loop.preconditionInEventLoop()
        var limits = HTTPClientRelayLimits(dial: connectTimeout, write: connectTimeout, read: nil)
        limits.head = connectTimeout
        return relay(request, on: loop, pool: nil, limits: limits, delegate: delegate)
    }

    /// Sends a request whose body is too long for memory, on a connection of its own. Call it on
    /// `loop`.
    ///
    /// At most `HTTPClientUploadCall.partsMax` parts exist at a time, either requested or not yet
    /// taken by the kernel. The source is retained until the exchange ends. If the server responds
    /// before it has received the whole body, the rest is not sent.
    ///
    /// - Parameters:
    ///   - length: of the whole body in bytes; the source must supply exactly that.
    ///   - stallTimeout: for dialling, and without progress while the body is sent.
    ///   - responseTimeout: from the end of the body to the end of the response.
    ///   - maximumBody: bytes; a longer response fails as `.tooLarge`.
    package func upload(
        _ request: HTTPClientRequest, length: Int, body: any HTTPClientBodySource,
        on loop: any EventLoop, stallTimeout: TimeAmount, responseTimeout: TimeAmount,
        maximumBody: Int
    ) -> any HTTPClientUpload {
        loop.preconditionInEventLoop()
        precondition(request.body.readableBytes == 0, "the source supplies the whole body")
        let call = HTTPClientUploadCall(
            request, length: length, body: body, pool: temporaryPool(loop),
            stallTimeout: stallTimeout, responseTimeout: responseTimeout, maximumBody: maximumBody)
        do throws(HTTPClientError) {
            call.start(to: try Self.address(of: request))
        } catch {
            call.reject(error)
        }
        return call
    }

    /// Runs one exchange that streams its response, on an idle connection if there is one. Call it
    /// on `loop`.
    ///
    /// The delegate is retained until `ended`. It is not called before this function returns, nor
    /// after `cancel`, which closes the connection. Requests are retried as by `execute`.
    package func relay(
        _ request: HTTPClientRequest, on loop: any EventLoop, limits: HTTPClientRelayLimits,
        delegate: any HTTPClientStreamDelegate
    ) -> any HTTPClientRelay {
        loop.preconditionInEventLoop()
        let pool = pools[ObjectIdentifier(loop)]?.value
        return relay(request, on: loop, pool: pool, limits: limits, delegate: delegate)
    }

    /// Starts an exchange that streams its response.
    ///
    /// - Parameter pool: `nil` for a connection that is closed after the exchange.
    private func relay(
        _ request: HTTPClientRequest, on loop: any EventLoop, pool: HTTPClientPool?,
        limits: HTTPClientRelayLimits, delegate: any HTTPClientStreamDelegate
    ) -> HTTPClientRelayCall {
        let call = HTTPClientRelayCall(
            request, pool: pool ?? temporaryPool(loop), keepsConnection: pool != nil,
            limits: limits, delegate: delegate)
        do throws(HTTPClientError) {
            call.start(to: try Self.address(of: request))
        } catch {
            call.reject(error)
        }
        return call
    }

    /// Closes idle connections. Running exchanges end by themselves.
    package func shutdown() {
        for box in pools.values {
            box.eventLoop.execute { box.value.close() }
        }
    }

    /// Returns a pool for connections that are closed after their exchange.
    private func temporaryPool(_ loop: any EventLoop) -> HTTPClientPool {
        HTTPClientPool(loop: loop, tls: tls, localAddress: localAddress)
    }

    private static func address(of request: HTTPClientRequest) throws(HTTPClientError)
        -> HTTPClientAddress
    {
        let isPrintable = request.target.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
        guard request.target.hasPrefix("/"), isPrintable else {
            throw HTTPClientError(.badAddress, "bad request target \"\(request.target)\"")
        }
        let address = try HTTPClientAddress(origin: request.origin)
        guard let proxy = request.proxy, case .tcp = address else { return address }
        return .proxied(proxy, address)
    }
}
