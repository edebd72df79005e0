//  Handles an accepted TLS connection until the protocol inside is detected: waits for the
//  handshake, then checks the client's certificate.

import EtcdNet
import EtcdTLS
import Glibc
import NIOCore
import NIOSSL
import NIOTLS
import RuntimeCore

/// The handler behind `NIOSSLServerHandler`. Removes itself when the client is accepted.
final class TLSHandshake: ChannelDuplexHandler, RemovableChannelHandler, ServerConnection {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase { case handshaking, lookingUp, ended }

    private let loop: ListenerLoop
    private let handler: any HTTPHandler
    private let tls: ListenerTLS
    private let gate: TLSHandshakeGate
    private var sslHandler: NIOSSLServerHandler?
    private var chains: SessionChains?
    private var context: ChannelHandlerContext?
    private var memory: ClientMemory?
    /// The memory of the handshake, until it has ended.
    private var charge: MemoryCharge?
    private var phase = Phase.handshaking
    /// Data that the client sent before it was accepted.
    private var received = ByteBuffer()
    private var holdsRead = false
    /// Why the client's certificates have failed the handshake.
    private var certificateRejection: (error: TLSError, certificate: X509Certificate?)?

    /// - Parameter memory: the account of the connection, if it has one already.
    init(
        loop: ListenerLoop, handler: any HTTPHandler, tls: ListenerTLS, memory: ClientMemory? = nil
    ) {
        self.memory = memory
        self.loop = loop
        self.handler = handler
        self.tls = tls
        gate = TLSHandshakeGate(loop: loop)
    }

    /// Adds `TLSHandshakeGate`, `NIOSSLServerHandler` and this handler.
    static func install(
        in pipeline: ChannelPipeline.SynchronousOperations,
        position: ChannelPipeline.SynchronousOperations.Position, _ handshake: TLSHandshake
    ) throws {
        let (sslHandler, chains) = try handshake.tls.context.serverHandler {
            [weak handshake] error, certificate in
            handshake?.certificateRejection = (error, certificate)
        }
        handshake.sslHandler = sslHandler
        handshake.chains = chains
        // In this order this handler receives all events of `NIOSSLServerHandler`.
        try pipeline.addHandler(handshake, position: position)
        try pipeline.addHandler(handshake.gate, position: .before(handshake))
        try pipeline.addHandler(
            handshake.loop.settings.movesStreams ? MovableTLSHandler(sslHandler) : sslHandler,
            position: .before(handshake))
    }

    var hasEnded: Bool { phase == .ended }

    // MARK: Channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        let memory = memory ?? loop.openAccount(of: context.channel)
        self.memory = memory
        loop.charge(ConnectionMemory.tlsBytes, to: memory, untilCloseOf: context.channel)
        if loop.settings.servesClients {
            let bytes = ConnectionMemory.handshakeBytes - ConnectionMemory.tlsBytes
            charge = MemoryCharge(bytes, .connections, to: memory)
        }
        loop.add(self)
        loop.handshakes.begin(self)
        if loop.isDraining { closeNow() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let addresses = (remoteAddress, localAddress)
        reject(
            TLSFailure.text(certificateRejection?.error ?? error, addresses: addresses),
            certificateRejection?.certificate)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent {
            gate.isComplete = true
            acknowledge(context)
            check()
        } else if let event = event as? ChannelEvent, event == .inputClosed {
            reject(TLSFailure.end)
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    /// Sends a TCP acknowledgement immediately. A client without TCP_NODELAY delays its first
    /// request until the end of the handshake is acknowledged, which otherwise takes the kernel 40
    /// ms.
    private func acknowledge(_ context: ChannelHandlerContext) {
        let option = NIOBSDSocket.Option(rawValue: TCP_QUICKACK)
        // Fails on unix sockets, which have no acknowledgements.
        try? context.channel.syncOptions?.setOption(.tcpOption(option), value: 1)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if phase == .ended { return }
        received.writeImmutableBuffer(unwrapInboundIn(data))
    }

    func read(context: ChannelHandlerContext) {
        if phase == .lookingUp { holdsRead = true } else { context.read() }
    }

    var idleChannel: (any Channel)? { gate.isIdle ? context?.channel : nil }

    func flush() {}
    func drain() { closeNow() }

    func closeNow() {
        end()
        context?.close(promise: nil)
    }

    /// Rejects the connection, because the listener has too many handshakes and this is the oldest.
    func evict() { abort("tls: too many handshakes in progress") }

    /// Rejects the connection, because its handshake has exceeded
    /// `Limits.tlsHandshakeMilliseconds`.
    func timeOut() { abort("tls: the handshake took too long") }

    /// Frees the descriptor at once. A stalled client would not send its close_notify either.
    private func abort(_ reason: String) {
        let channel = context?.channel
        reject(reason)
        channel?.closeAbruptly()
    }

    // MARK: The client's certificate

    private var remoteAddress: String { context?.channel.remoteAddress?.endpointText ?? "" }
    private var localAddress: String { context?.channel.localAddress?.endpointText ?? "" }

    private func check() {
        guard phase == .handshaking else { return }
        guard let presented = sslHandler?.peerCertificate else {
            if tls.context.options.verifiesClients {
                return reject("tls: client didn't provide a certificate")
            }
            return admit(nil)
        }
        let certificate: X509Certificate
        do throws(TLSError) {
            certificate = try loop.certificates.certificate(presented)
        } catch {
            return reject(error.description)
        }
        // The certificate may have expired since the start of a resumed session.
        if let expiry = certificate.expiry(now: time(nil)) {
            return reject(expiry.description, certificate)
        }
        if let reason = tls.context.rejection(ofClient: certificate) {
            return reject(reason, certificate)
        }
        guard tls.checksSourceAddress else { return admit(certificate) }
        let source = context?.channel.remoteAddress?.ipAddress ?? ""
        let address = SourceAddressCheck(
            certificate: certificate,
            source: source.hasPrefix("::ffff:") ? String(source.dropFirst(7)) : source)
        switch address.decision() {
        case .undecided: lookUp(address)
        case let decision: conclude(decision, certificate)
        }
    }

    private func lookUp(_ address: SourceAddressCheck) {
        phase = .lookingUp
        let key = [address.source] + address.certificate.dnsNames
        SourceAddressCheck.lookups.result(for: key, on: loop.eventLoop) { address.lookUp() }
            .assumeIsolated().whenSuccess {
                if self.phase == .lookingUp { self.conclude($0, address.certificate) }
            }
    }

    private func conclude(_ decision: SourceAddressCheck.Decision, _ certificate: X509Certificate) {
        switch decision {
        case .passed: admit(certificate)
        case .rejected(let reason): reject(reason, certificate)
        case .undecided: reject("tls: the client's address cannot be compared", certificate)
        }
    }

    // MARK: Ends

    private func admit(_ certificate: X509Certificate?) {
        guard phase != .ended, let context else { return }
        if let certificate, let reason = watchRevocation(of: certificate, on: context.channel) {
            return reject(reason, certificate)
        }
        if let certificate, let closed = tls.accepted?(CertificateSummary(certificate)) {
            context.channel.closeFuture.whenComplete { _ in closed() }
        }
        let info = ConnectionInfo(
            remoteAddress: remoteAddress, localAddress: localAddress, isTLS: true,
            commonName: tls.identifiesUsers ? certificate?.commonName : nil,
            memory: memory, closed: context.channel.closeFuture)
        end()
        do {
            try context.pipeline.syncOperations.addHandler(
                ProtocolDetector(loop: loop, handler: handler, info: info), position: .after(self))
        } catch {
            return closeNow()
        }
        if received.readableBytes > 0 {
            context.fireChannelRead(wrapInboundOut(received))
            context.fireChannelReadComplete()
        }
        if holdsRead { context.read() }
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    /// Arranges for the connection to close when a certificate in the client's chain is revoked.
    /// Returns the reason for a rejection if one is revoked already, and otherwise `nil`.
    private func watchRevocation(of leaf: X509Certificate, on channel: any Channel) -> String? {
        guard !tls.context.options.revocationFile.isEmpty, let chains else { return nil }
        let address = remoteAddress
        let names = (leaf.addressTexts, leaf.dnsNames)
        return tls.context.watchRevocation(of: chains.serials(of: leaf), on: channel) {
            [rejected = tls.rejected] reason in
            channel.eventLoop.execute {
                channel.closeAbruptly()
                rejected(TLSRejection(remoteAddress: address, reason: reason, names: names))
            }
        }
    }

    private func reject(_ reason: String, _ certificate: X509Certificate? = nil) {
        guard phase != .ended else { return }
        let names = certificate.map { ($0.addressTexts, $0.dnsNames) }
        let rejection = TLSRejection(
            remoteAddress: remoteAddress, reason: reason, names: names)
        end()
        tls.rejected(rejection)
        context?.close(promise: nil)
    }

    private func end() {
        guard phase != .ended else { return }
        phase = .ended
        charge = nil
        loop.handshakes.end()
    }

    func connectionLost() {
        end()
        context = nil
        sslHandler = nil
        chains = nil
        received = ByteBuffer()
        loop.remove(self)
    }
}
