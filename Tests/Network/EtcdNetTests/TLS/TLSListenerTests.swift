//  Listeners and the HTTP client with TLS, on real sockets.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOPosix
import NIOSSL
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdHTTPClient
@testable import EtcdHTTPServer
@testable import EtcdNet
@testable import EtcdTLS

/// Returns the information about its connection.
private struct ConnectionReporter: HTTPHandler {
    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let info = head.connection
        let text = "\(info.isTLS) \(info.commonName ?? "-")"
        responder.respond(status: 200, headers: [:], body: ByteBuffer(string: text))
    }
}

/// A listener and one client.
private final class Line: Sendable {
    let loops = EventLoops(count: 2)
    let listener: Listener
    let rejections = Locked<[String]>([])
    let scheme: String

    init(
        server: TLSOptions, plain: Bool = false, source: Bool = false, users: Bool = true,
        scheme: String = "https"
    ) async throws {
        self.scheme = scheme
        let box = NotedBox()
        var tls = ListenerTLS(context: try TLSContext(server)) { box.note($0.reason) }
        tls.acceptsPlainText = plain
        tls.checksSourceAddress = source
        tls.identifiesUsers = users
        var settings = ListenerSettings()
        settings.tls = tls
        listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, settings: settings,
            handler: ConnectionReporter())
        box.noted = { [weak self] reason in self?.rejections.withLock { $0.append(reason) } }
    }

    /// Returns the body of the response.
    func exchange(_ client: TLSOptions?, host: String = "127.0.0.1") async throws -> String {
        let client = HTTPClient(loops: loops, tls: try client.map { try TLSContext($0) })
        defer { client.shutdown() }
        let response = try await client.execute(
            HTTPClientRequest(
                origin: "\(scheme)://\(host):\(listener.port ?? 0)", target: "/"),
            on: loops.next(), timeout: .seconds(20), maximumBody: 1_000
        ).get()
        return String(buffer: response.body)
    }

    func failure(_ client: TLSOptions?, host: String = "127.0.0.1") async -> HTTPClientError? {
        do {
            _ = try await exchange(client, host: host)
            return nil
        } catch {
            return error as? HTTPClientError
        }
    }

    func stop() async throws {
        await listener.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }
}

/// Set once, before the first connection.
private final class NotedBox: Sendable {
    private let state = Locked<(@Sendable (String) -> Void)?>(nil)

    var noted: (@Sendable (String) -> Void)? {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }

    func note(_ reason: String) { noted?(reason) }
}

@Suite("TLS connections", .oneAtATime)
struct TLSListenerTests {
    private let directory: TemporaryDirectory
    private let ca: TestCA
    private let server: TLSOptions
    private let client: TLSOptions

    init() throws {
        directory = TemporaryDirectory()
        ca = try TestCA("ca")
        let leaf = try ca.leaf(
            "server", dnsNames: ["localhost"], addresses: [[127, 0, 0, 1]])
        server = try directory.options(leaf, ca: ca)
        var client = TLSOptions()
        client.dials = true
        client.trustedCAFile = server.trustedCAFile
        let own = try ca.leaf("alice")
        client.clientCertificateFile = try directory.write("alice.pem", own.certificate)
        client.clientKeyFile = try directory.write("alice.key", own.key)
        self.client = client
    }

    @Test("handlers know the client's certificate")
    func info() async throws {
        let line = try await Line(server: server)
        #expect(try await line.exchange(client) == "true alice")
        #expect(try await line.exchange(client, host: "localhost") == "true alice")
        try await line.stop()
        let unnamed = try await Line(server: server, users: false)
        #expect(try await unnamed.exchange(client) == "true -")
        try await unnamed.stop()
    }

    @Test("clients without a valid certificate are rejected and logged")
    func clients() async throws {
        let line = try await Line(server: server)
        var without = client
        without.clientCertificateFile = ""
        without.clientKeyFile = ""
        #expect(await line.failure(without) != nil)
        let other = try TestCA("other").leaf("alice")
        var foreign = client
        foreign.clientCertificateFile = try directory.write("other.pem", other.certificate)
        foreign.clientKeyFile = try directory.write("other.key", other.key)
        #expect(await line.failure(foreign) != nil)
        let late = try ca.leaf("alice", age: 1_000, life: 500)
        var expired = client
        expired.clientCertificateFile = try directory.write("late.pem", late.certificate)
        expired.clientKeyFile = try directory.write("late.key", late.key)
        #expect(await line.failure(expired) != nil)
        // A client sees the rejection before the server has recorded it.
        try await waitUntil { line.rejections.withLock { $0.count } == 3 }
        let seen = line.rejections.withLock { $0.sorted() }
        let start = "tls: failed to verify certificate: "
        #expect(seen[0] == "tls: client didn't provide a certificate")
        #expect(seen[1].hasPrefix(start + "x509: certificate has expired or is not yet valid: "))
        #expect(seen[2] == start + "x509: certificate signed by unknown authority")
        try await line.stop()
    }

    @Test("servers are verified by CA and name")
    func servers() async throws {
        let leaf = try ca.leaf("server", dnsNames: ["elsewhere"])
        var options = try directory.options(leaf)
        options.trustedCAFile = ""
        let line = try await Line(server: options)
        #expect(await line.failure(client)?.kind == .connect)
        var trusting = client
        trusting.trustsAnyServer = true
        #expect(try await line.exchange(trusting) == "true -")
        let other = try directory.write("others.pem", try TestCA("other").pem())
        var wrong = client
        wrong.trustedCAFile = other
        wrong.dialledServerName = "elsewhere"
        let error = try #require(await line.failure(wrong))
        #expect(error.kind == .connect)
        #expect(error.description.hasSuffix("x509: certificate signed by unknown authority"))
        #expect(await line.failure(nil)?.kind == .badAddress)
        try await line.stop()
    }

    @Test("presented certificates can be read without trusting them")
    func presented() async throws {
        let line = try await Line(server: server)
        var untrusting = client
        untrusting.trustedCAFile = try directory.write(
            "others.pem", try TestCA("other").pem())
        let found = try await CertificateSummary.presented(
            by: "https://127.0.0.1:\(line.listener.port ?? 0)", untrusting, timeout: .seconds(20),
            on: line.loops.next()
        ).get()
        #expect(try found == CertificateSummary.read(server.certificateFile))
        #expect(found.first?.name == "server")
        // The handshake was complete.
        #expect(line.rejections.withLock { $0 } == [])
        try await line.stop()
    }

    @Test("a server must have one of the allowed names")
    func namedServers() async throws {
        let line = try await Line(server: server)
        var picky = client
        picky.allowedCommonNames = ["somebody"]
        let error = try #require(await line.failure(picky))
        #expect(error.description.contains("client certificate authentication failed"))
        picky.allowedCommonNames = ["server"]
        #expect(try await line.exchange(picky) == "true alice")
        try await line.stop()
    }

    @Test("certificates are compared with the address, with lookups where needed")
    func source() async throws {
        let line = try await Line(server: server, source: true)
        func exchange(_ dnsNames: [String], _ addresses: [[UInt8]]) async throws -> String? {
            let leaf = try ca.leaf("peer", dnsNames: dnsNames, addresses: addresses)
            var options = client
            options.clientCertificateFile = try directory.write("peer.pem", leaf.certificate)
            options.clientKeyFile = try directory.write("peer.key", leaf.key)
            return try? await line.exchange(options)
        }
        #expect(try await exchange([], [[127, 0, 0, 1]]) == "true peer")
        #expect(try await exchange(["localhost"], []) == "true peer")
        #expect(try await exchange([], [[10, 9, 9, 9]]) == nil)
        #expect(try await exchange(["localhost"], [[10, 9, 9, 9]]) == "true peer")
        try await line.stop()
    }

    @Test("a port serves plain text beside TLS only if configured")
    func plain() async throws {
        let both = try await Line(server: server, plain: true, scheme: "http")
        #expect(try await both.exchange(nil) == "false -")
        try await both.stop()
        let secure = try await Line(server: server, scheme: "http")
        #expect(await secure.failure(nil) != nil)
        #expect(
            secure.rejections.withLock { $0 } == [
                "tls: first record does not look like a TLS handshake"
            ])
        try await secure.stop()
        let mixed = try await Line(server: server, plain: true)
        #expect(try await mixed.exchange(client) == "true alice")
        try await mixed.stop()
    }
}

/// Handshakes without sockets, with manual time.
@Suite("Unfinished TLS handshakes", .oneAtATime)
struct TLSHandshakeTests {
    private final class Reasons: Sendable {
        let all = Locked<[String]>([])
    }

    /// The beginning of a record with a ClientHello.
    private static let startOfHello: [UInt8] = [22, 3, 1]

    private func settings(_ reasons: Reasons, _ directory: TemporaryDirectory) throws
        -> ListenerSettings
    {
        let ca = try TestCA("ca")
        let options = try directory.options(try ca.leaf("server"))
        var settings = ListenerSettings()
        settings.tls = ListenerTLS(context: try TLSContext(options)) { rejection in
            reasons.all.withLock { $0.append(rejection.reason) }
        }
        return settings
    }

    private func connect(_ loop: ListenerLoop, _ eventLoop: EmbeddedEventLoop) throws
        -> EmbeddedChannel
    {
        let channel = EmbeddedChannel(loop: eventLoop)
        try TLSHandshake.install(
            in: channel.pipeline.syncOperations, position: .last,
            TLSHandshake(
                loop: loop, handler: ConnectionReporter(), tls: try #require(loop.settings.tls)))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        return channel
    }

    @Test("are closed after a timeout")
    func timeout() throws {
        let reasons = Reasons()
        let eventLoop = EmbeddedEventLoop()
        let directory = TemporaryDirectory()
        let loop = ListenerLoop(
            eventLoop: eventLoop, settings: try settings(reasons, directory))
        let closed = try connect(loop, eventLoop)
        closed.close(promise: nil)
        eventLoop.advanceTime(by: .milliseconds(1))
        let channel = try connect(loop, eventLoop)
        eventLoop.advanceTime(by: .seconds(2))
        let later = try connect(loop, eventLoop)
        let limit = Int64(Limits.tlsHandshakeMilliseconds)
        eventLoop.advanceTime(by: .milliseconds(limit - 2_001))
        #expect(channel.isActive && reasons.all.withLock { $0.isEmpty })
        eventLoop.advanceTime(by: .milliseconds(1))
        let reason = "tls: the handshake took too long"
        #expect(reasons.all.withLock { $0 } == [reason])
        #expect(!channel.isActive)
        eventLoop.advanceTime(by: .milliseconds(1_999))
        #expect(later.isActive && reasons.all.withLock { $0 } == [reason])
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(reasons.all.withLock { $0 } == [reason, reason])
    }

    @Test("are closed, the oldest first, if there are too many")
    func bound() throws {
        let reasons = Reasons()
        let eventLoop = EmbeddedEventLoop()
        let directory = TemporaryDirectory()
        let loop = ListenerLoop(
            eventLoop: eventLoop, settings: try settings(reasons, directory),
            shared: SharedListenerLimits(handshakesMax: 32))
        var channels: [EmbeddedChannel] = []
        for _ in 0..<32 { channels.append(try connect(loop, eventLoop)) }
        #expect(reasons.all.withLock { $0.isEmpty })
        for _ in 0..<3 { channels.append(try connect(loop, eventLoop)) }
        #expect(
            reasons.all.withLock { $0 }
                == Array(repeating: "tls: too many handshakes in progress", count: 3))
        #expect(channels.prefix(3).allSatisfy { !$0.isActive })
        #expect(channels.dropFirst(3).allSatisfy { $0.isActive })
        // A listener without room for connections keeps fewer, and closes a few at a time.
        for first in [19, 30] {
            loop.handshakes.evict(beyond: 5)
            eventLoop.advanceTime(by: .seconds(1))
            #expect(channels.indices.filter { channels[$0].isActive } == Array(first..<35))
        }
        loop.drain()
        eventLoop.advanceTime(by: .seconds(1))
        #expect(channels.allSatisfy { !$0.isActive })
    }

    @Test("are closed by a full listener, but a distant client gets time for its next step")
    func distantClient() throws {
        let eventLoop = EmbeddedEventLoop()
        var settings = try settings(Reasons(), TemporaryDirectory())
        settings.closesIdleWhenFull = true
        let loop = ListenerLoop(eventLoop: eventLoop, settings: settings)
        let distant = try connect(loop, eventLoop)
        try distant.receive(Self.startOfHello)
        let silent = try connect(loop, eventLoop)
        for isOpen in [true, false] {
            eventLoop.advanceTime(by: .milliseconds(500))
            loop.makeRoom()
            #expect(distant.isActive == isOpen && !silent.isActive)
        }
    }

    @Test("wait for their turns, and the listener learns that many do")
    func backlog() throws {
        let eventLoop = EmbeddedEventLoop()
        let loop = ListenerLoop(
            eventLoop: eventLoop, settings: try settings(Reasons(), TemporaryDirectory()))
        let channels = try (0..<300).map { _ in try connect(loop, eventLoop) }
        loop.turns.run(.handshake) { eventLoop.advanceTime(by: TurnQueue.turnTime) }
        for channel in channels { try channel.receive(Self.startOfHello) }
        #expect(loop.shared.hasHandshakeBacklog)
        eventLoop.advanceTime(by: TurnQueue.delay)
        #expect(!loop.shared.hasHandshakeBacklog && channels.allSatisfy(\.isActive))
        loop.drain()
        eventLoop.advanceTime(by: .seconds(1))
    }

    @Test("have a limit that grows with the memory, so that many clients can reconnect at once")
    func countMax() {
        #expect(TLSHandshakeQueue.countMax(memoryBytes: 256 << 20) == 2_048)
        #expect(TLSHandshakeQueue.countMax(memoryBytes: 8 << 30) == 16_384)
    }

    @Test("are evicted when the listener has used its reserved and the shared connections")
    func fullListener() async throws {
        let loops = EventLoops(count: 1)
        let shared = SharedConnections(count: 1, loops: loops)
        let counts = try await loops.all[0].submit {
            var calls = 0
            let limiter = ConnectionLimiter(
                maxConnections: 2, shared: shared, balancer: ConnectionBalancer(loops),
                makeRoom: { calls += 1 }, isBusy: { false })
            let listener = EmbeddedChannel(handler: limiter)
            let accepted = (0..<3).map { _ in EmbeddedChannel(loop: listener.embeddedEventLoop) }
            defer { for channel in accepted + [listener] { _ = try? channel.finish() } }
            return try accepted.map { channel in
                try listener.writeInbound(channel as any Channel)
                return calls
            }
        }.get()
        #expect(counts == [0, 0, 1])
        try await loops.shutdown()
    }

    @Test("have one limit for all event loops, and a flood on one loop spares recent handshakes")
    func sharedBound() throws {
        let reasons = Reasons()
        let eventLoop = EmbeddedEventLoop()
        let settings = try settings(reasons, TemporaryDirectory())
        let shared = SharedListenerLimits(loopCount: 16, handshakesMax: 32)
        let loops = (0..<2).map { _ in
            ListenerLoop(eventLoop: eventLoop, settings: settings, shared: shared)
        }
        var channels = try (0..<32).map { _ in try connect(loops[0], eventLoop) }
        // The balancer sends all new connections to the loop that has the fewest.
        channels += try (0..<32).map { _ in try connect(loops[1], eventLoop) }
        #expect(reasons.all.withLock { $0.isEmpty })
        channels.append(try connect(loops[1], eventLoop))
        eventLoop.advanceTime(by: .seconds(1))
        #expect(channels.indices.filter { !channels[$0].isActive } == [32])
        for closed in [Array(0..<16) + [32], Array(0...32)] {
            channels.append(try connect(loops[0], eventLoop))
            eventLoop.advanceTime(by: .seconds(1))
            #expect(channels.indices.filter { !channels[$0].isActive } == closed)
        }
        for loop in loops { loop.drain() }
        eventLoop.advanceTime(by: .seconds(1))
        #expect(shared.openHandshakes.load(ordering: .sequentiallyConsistent) == 0)
    }
}
