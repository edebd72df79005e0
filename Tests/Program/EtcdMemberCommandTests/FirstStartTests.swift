//  The effects of a first start that fails.

import EtcdConfig
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProcessSupport
import EtcdProxyCommands
import Logging
import NIOCore
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdLogging
@testable import EtcdMemberCommand

private struct SilentHandler: HTTPHandler {
    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan { .ignore }
    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {}
}

@Suite("First start", .oneAtATime, .timeLimit(.minutes(1)))
struct FirstStartTests {
    private static let ports = ["listen-client-urls", "listen-metrics-urls", "listen-peer-urls"]

    @Test("a start that fails because of a used port leaves no data directory")
    func takenPort() async throws {
        let loops = EventLoops(count: 1)
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: SilentHandler())
        for taken in Self.ports {
            try await start(proxy: "off") { $0 == taken ? listener.localAddress : "127.0.0.1:0" }
        }
        // A proxy has no peer port.
        for taken in Self.ports.dropLast() {
            try await start(proxy: "on") { $0 == taken ? listener.localAddress : "127.0.0.1:0" }
        }
        await listener.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    private func start(proxy: String, _ address: (String) -> String) async throws {
        let parent = TemporaryDirectory()
        let words =
            ["--proxy", proxy] + Self.ports.flatMap { ["--\($0)", "http://\(address($0))"] }
        await #expect(throws: ListenError.self) {
            try await start(in: parent.path + "/data", words)
        }
        #expect(try PosixFileSystem().list(parent.path).isEmpty)
    }

    @Test(
        "a start that fails because of a missing file leaves no data of the member",
        arguments: [
            ["--auth-token", "jwt,sign-method=RS256,pub-key=/no/such/key"],
            ["--audit-log", "/no/such/directory/log"],
        ])
    func missingFile(words: [String]) async throws {
        let directory = TemporaryDirectory()
        let ports = Self.ports.flatMap { ["--\($0)", "http://127.0.0.1:0"] }
        await #expect { try await start(in: directory.path, words + ports) } throws: {
            "\($0)".contains("/no/such")
        }
        #expect(try PosixFileSystem().info(directory.path + "/member") == nil)
    }

    private func start(in directory: String, _ words: [String]) async throws {
        let outcome = ConfigLoader.load(
            arguments: ["--data-dir", directory, "--advertise-client-urls", "http://127.0.0.1:1"]
                + words,
            environment: [:], readFile: { try PosixFileSystem().contents(of: $0) },
            host: Daemon.host)
        guard case .run(let config, _) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        let inputs = try StartInputs(config, logger: .silent)
        if inputs.choice == .proxy {
            _ = try await ProxyService(
                starting: config, tls: inputs.tls, systemd: ServiceManager(), logger: .silent)
        } else {
            _ = try await MemberService(
                starting: config, inputs, rootPassword: nil, systemd: ServiceManager(),
                clock: SystemClock(),
                log: LogSink([], level: .error), logger: .silent)
        }
    }
}
