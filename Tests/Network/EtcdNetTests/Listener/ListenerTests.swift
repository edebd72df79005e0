//  Listeners on real sockets: accepting, limits and stopping.

import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPClient
@testable import EtcdHTTPServer
@testable import EtcdNet

/// Returns the event loop of a request. `/wait` is an endless response.
private final class LoopNamer: HTTPHandler {
    let waiting = Locked(0)

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        switch head.target {
        case "/wait":
            responder.start(status: 200, headers: [:])
            waiting.withLock { $0 += 1 }
        case "/slow":
            waiting.withLock { $0 += 1 }
            responder.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(500)) {
                responder.respond(
                    status: 200, headers: [:], body: ByteBuffer(string: "slow"))
            }
        default:
            let name = "\(ObjectIdentifier(responder.eventLoop)) \(head.connection.localAddress)"
            responder.respond(status: 200, headers: [:], body: ByteBuffer(string: name))
        }
    }
}

/// A blocking client, which reads exactly what was sent.
private final class BlockingClient {
    private let descriptor: CInt

    init(_ address: SocketAddress) throws {
        let family =
            address.protocol == .unix ? AF_UNIX : address.protocol == .inet6 ? AF_INET6 : AF_INET
        descriptor = socket(family, Int32(SOCK_STREAM.rawValue), 0)
        let result = address.withSockAddr { pointer, size in
            connect(descriptor, pointer, socklen_t(size))
        }
        guard result == 0 else { throw IOError(errnoCode: errno, reason: "connect") }
    }

    convenience init(port: Int?) throws {
        try self.init(SocketAddress(ipAddress: "127.0.0.1", port: port ?? 0))
    }

    deinit { close(descriptor) }

    func send(_ text: String) { _ = text.withCString { write(descriptor, $0, strlen($0)) } }

    /// Reads up to and including `end`, or to the end of the input.
    func read(until end: String) -> String {
        var text = ""
        var byte: UInt8 = 0
        while !text.hasSuffix(end), Glibc.read(descriptor, &byte, 1) == 1 {
            text.unicodeScalars.append(UnicodeScalar(byte))
        }
        return text
    }

    /// Returns the body of the response to a GET.
    func get(_ path: String) -> String {
        send("GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n")
        let head = read(until: "\r\n\r\n")
        guard
            let length = head.split(separator: "Content-Length: ").last?.split(separator: "\r\n")
                .first,
            let count = Int(length)
        else { return "" }
        var body = ""
        while body.utf8.count < count { body += read(until: "") + readByte() }
        return body
    }

    private func readByte() -> String {
        var byte: UInt8 = 0
        guard Glibc.read(descriptor, &byte, 1) == 1 else { return "?" }
        return String(UnicodeScalar(byte))
    }
}

@Suite("Listener", .oneAtATime, .timeLimit(.minutes(1)))
struct ListenerTests {
    private func withListener(
        _ address: ListenAddress = .tcp(host: "127.0.0.1", port: 0), inherited: CInt? = nil,
        settings: ListenerSettings = ListenerSettings(),
        _ body: (Listener, LoopNamer) async throws -> Void
    ) async throws {
        let loops = EventLoops(count: 4)
        let handler = LoopNamer()
        let listener = try await Listener.open(
            inherited.map { BoundSocket(inherited: $0) } ?? BoundSocket(address), loops: loops,
            settings: settings, handler: handler)
        try await body(listener, handler)
        await listener.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    @Test("connections are distributed over all event loops")
    func spread() async throws {
        try await withListener { listener, _ in
            let clients = try (0..<8).map { _ in try BlockingClient(port: listener.port) }
            let names = clients.map { $0.get("/") }
            #expect(Set(names).count == 4)
            #expect(names[0].hasSuffix(" \(listener.localAddress)"))
        }
    }

    @Test("a single client always gets the first loop, which is free again after it disconnects")
    func balance() async throws {
        try await withListener { listener, _ in
            var names: [String] = []
            for _ in 0..<5 {
                let client = try BlockingClient(port: listener.port)
                names.append(client.get("/"))
                client.send("GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                _ = client.read(until: "")
                await listener.waitUntilEmpty(within: .seconds(10))
            }
            // The first loop depends on other tests.
            #expect(Set(names[1...]).count == 1)
        }
    }

    @Test("an unspecified address includes IPv4, and localhost is resolved")
    func addresses() async throws {
        for host in ["0.0.0.0", "localhost", ""] {
            try await withListener(.tcp(host: host, port: 0)) { listener, _ in
                let client = try BlockingClient(port: listener.port)
                #expect(client.get("/").hasSuffix(" 127.0.0.1:\(listener.port ?? 0)"))
            }
        }
    }

    @Test("a socket file is created and deleted, and a stale one replaced")
    func unixSocket() async throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/socket"
        let stale = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
        try SocketAddress(unixDomainSocketPath: path).withSockAddr { pointer, size in
            #expect(bind(stale, pointer, socklen_t(size)) == 0)
        }
        close(stale)
        try await withListener(.unix(path: path)) { listener, _ in
            #expect(listener.localAddress == path)
            let client = try BlockingClient(SocketAddress(unixDomainSocketPath: path))
            #expect(client.get("/") != "")
        }
        #expect(access(path, F_OK) != 0)
    }

    @Test("a socket from systemd can be used")
    func inherited() async throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        try SocketAddress(ipAddress: "127.0.0.1", port: 0).withSockAddr { pointer, size in
            #expect(bind(descriptor, pointer, socklen_t(size)) == 0)
        }
        try await withListener(inherited: descriptor) { listener, _ in
            let client = try BlockingClient(port: listener.port)
            #expect(client.get("/") != "")
            // Accepted connections inherit the options of the listening socket.
            for (level, name, value) in [
                (SOL_SOCKET, SO_KEEPALIVE, 1), (SOL_TCP, TCP_NODELAY, 1),
                (SOL_TCP, TCP_KEEPIDLE, 30), (SOL_TCP, TCP_KEEPINTVL, 30),
            ] as [(CInt, CInt, CInt)] {
                var found: CInt = -1
                var size = socklen_t(MemoryLayout<CInt>.size)
                #expect(getsockopt(descriptor, level, name, &found, &size) == 0)
                #expect(found == value)
            }
        }
    }

    @Test("a socket file from systemd can be used")
    func inheritedFile() async throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/socket"
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
        let address = try SocketAddress(unixDomainSocketPath: path)
        address.withSockAddr { pointer, size in
            #expect(bind(descriptor, pointer, socklen_t(size)) == 0)
        }
        try await withListener(inherited: descriptor) { _, _ in
            let response = try? BlockingClient(address).get("/")
            #expect(response?.isEmpty == false)
        }
    }

    @Test("a bound socket rejects connections until it listens, also that of another process")
    func boundSocket() async throws {
        let loops = EventLoops(count: 1)
        let first = try BoundSocket(.tcp(host: "127.0.0.1", port: 0))
        let listener = try await Listener.open(first, loops: loops, handler: LoopNamer())
        let queueMax = queueMax(first)
        let address = ListenAddress.tcp(host: "127.0.0.1", port: listener.port ?? 0)
        #expect(throws: ListenError.self) { try BoundSocket(address) }
        await listener.drain(graceMilliseconds: 0)
        let twins = [try BoundSocket(address), try BoundSocket(address)]
        #expect(throws: IOError.self) { try BlockingClient(port: listener.port) }
        try twins[0].listen()
        #expect(queueMax == self.queueMax(twins[0]))
        #expect(throws: ListenError.self) { try twins[1].listen() }
        _ = try BlockingClient(port: listener.port)
        for socket in twins { socket.close() }
        try await loops.shutdown()
    }

    @Test(
        "a socket that has stopped listening accepts usable connections when it listens again",
        arguments: [false, true], [1, 2])
    func listensAgain(hasListened: Bool, stops: Int) throws {
        let socket = try BoundSocket(.tcp(host: "127.0.0.1", port: 0))
        defer { socket.close() }
        if hasListened { try socket.listen() }
        for _ in 0..<stops { socket.stopListening() }
        try socket.listen()
        var address = sockaddr()
        var size = socklen_t(MemoryLayout<sockaddr>.size)
        try #require(getsockname(socket.descriptor, &address, &size) == 0)
        let client = Glibc.socket(AF_INET, CInt(SOCK_STREAM.rawValue), 0)
        defer { close(client) }
        try #require(connect(client, &address, size) == 0)
        let accepted = accept(socket.descriptor, nil, nil)
        defer { close(accepted) }
        var byte: UInt8 = 0
        let waitsForInput = recv(accepted, &byte, 1, CInt(MSG_DONTWAIT)) < 0 && errno == EAGAIN
        #expect(waitsForInput)
    }

    /// The maximum number of connections that wait to be accepted.
    private func queueMax(_ socket: BoundSocket) -> UInt32 {
        var info = tcp_info()
        var size = socklen_t(MemoryLayout<tcp_info>.size)
        #expect(getsockopt(socket.descriptor, SOL_TCP, TCP_INFO, &info, &size) == 0)
        return info.tcpi_sacked
    }

    @Test("an address in use is reported with Go's text")
    func addressInUse() async throws {
        try await withListener { listener, _ in
            let loops = EventLoops(count: 1)
            let port = listener.port ?? 0
            let error = await #expect(throws: ListenError.self) {
                try await Listener.bind(
                    .tcp(host: "127.0.0.1", port: port), loops: loops, handler: LoopNamer())
            }
            #expect(
                error?.description
                    == "listen tcp 127.0.0.1:\(port): bind: address already in use")
            try await loops.shutdown()
        }
    }

    @Test("connections beyond the limit wait until others close")
    func bound() async throws {
        try await withListener(settings: ListenerSettings(maxConnections: 1)) { listener, _ in
            var first: BlockingClient? = try BlockingClient(port: listener.port)
            let name = first?.get("/")
            #expect(name != "")
            let second = try BlockingClient(port: listener.port)
            second.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(first?.get("/") == name)
            first = nil
            #expect(second.read(until: "\r\n").hasPrefix("HTTP/1.1 200 OK"))
        }
    }

    @Test("one listener may use all shared connections, and another keeps its reserved ones")
    func sharedBound() async throws {
        let loops = EventLoops(count: 2)
        var settings = ListenerSettings(maxConnections: 1)
        settings.sharedConnections = SharedConnections(count: 2, loops: loops)
        let address = ListenAddress.tcp(host: "127.0.0.1", port: 0)
        let busy = try await Listener.bind(
            address, loops: loops, settings: settings, handler: LoopNamer())
        let quiet = try await Listener.bind(
            address, loops: loops, settings: settings, handler: LoopNamer())
        var clients = try [busy, busy, busy, quiet].map { listener in
            let client = try BlockingClient(port: listener.port)
            #expect(client.get("/") != "")
            return client
        }
        let waiting = try BlockingClient(port: quiet.port)
        clients.removeFirst()
        #expect(waiting.get("/") != "")
        #expect(clients.allSatisfy { $0.get("/") != "" })
        for listener in [busy, quiet] { await listener.drain(graceMilliseconds: 0) }
        try await loops.shutdown()
    }

    @Test("a drain closes idle connections, waits for short responses and then closes streams")
    func drain() async throws {
        let loops = EventLoops(count: 2)
        let handler = LoopNamer()
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: handler)
        let idle = try BlockingClient(port: listener.port)
        #expect(idle.get("/") != "")
        let fresh = try BlockingClient(port: listener.port)
        let slow = try BlockingClient(port: listener.port)
        slow.send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
        let stream = try BlockingClient(port: listener.port)
        stream.send("GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(stream.read(until: "\r\n\r\n").hasPrefix("HTTP/1.1 200 OK"))
        try await waitUntil { handler.waiting.withLock { $0 } == 2 }

        await listener.drain(graceMilliseconds: 2_000)
        #expect(idle.read(until: "never") == "")
        #expect(fresh.read(until: "never") == "")
        let response = slow.read(until: "never")
        #expect(response.contains("Connection: close\r\n"))
        #expect(response.hasSuffix("\r\n\r\nslow"))
        #expect(stream.read(until: "never") == "")
        #expect(throws: IOError.self) { _ = try BlockingClient(port: listener.port) }
        try await loops.shutdown()
    }
}
