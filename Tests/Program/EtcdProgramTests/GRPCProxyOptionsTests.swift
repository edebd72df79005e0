//  The command line of `grpc-proxy start`.

import CommandLineParser
import EtcdConfig
import TestSupport
import Testing

@testable import EtcdProxyCommands

private func parse(_ words: String...) -> GRPCProxyOptions.Outcome {
    GRPCProxyOptions.parse(["start"] + words)
}

@Suite("gRPC proxy command line", .oneAtATime)
struct GRPCProxyOptionsTests {
    @Test("a flag that has become a part of another's value is refused")
    func swallowed() {
        for outcome in [
            parse("--data-dir", "--trusted-ca-file=ca"),
            parse("--namespace=a --trusted-ca-file ca"),
        ] {
            #expect("\(outcome)".contains("--trusted-ca-file is part of the value"))
        }
    }

    @Test("the proxy's flags and the settings of a member can be mixed")
    func flags() throws {
        let outcome = parse(
            "--endpoints=a:1,b:2", "--namespace", "app/", "--resolver-prefix=/p",
            "--resolver-ttl=9",
            "--metrics-addr", "http://127.0.0.1:9", "--max-send-bytes", "7", "--debug",
            "--listen-cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "--auto-tls",
            "--tls-max-version=TLS1.2", "--grpc-keepalive-min-time=1s",
            "--max-concurrent-streams=5", "--endpoints-auto-sync-interval=2s")
        guard case .start(let options, let listener, _) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        guard case .start(var expected, _, _) = parse() else {
            Issue.record("no defaults")
            return
        }
        #expect(expected.listenAddress == "127.0.0.1:23790")
        #expect(expected.endpoints == ["127.0.0.1:2379"])
        #expect(expected.pingNanoseconds == 0 && expected.pingTimeoutNanoseconds == 20_000_000_000)
        #expect(expected.sendBytesMax == 3 << 19 && expected.receiveBytesMax == Int(Int32.max))
        expected.endpoints = ["a:1", "b:2"]
        expected.namespace = "app/"
        expected.resolverPrefix = "/p"
        expected.resolverSeconds = 9
        expected.metricsURL = try ConfigURL("http://127.0.0.1:9")
        expected.sendBytesMax = 7
        expected.isDebugging = true
        expected.syncNanoseconds = 2_000_000_000
        #expect(options == expected)
        #expect(listener.clientTLS.isGenerated)
        #expect(listener.clientTLS.cipherSuites == ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"])
        #expect(listener.clientTLS.maximumVersion == .tls12)
        #expect(listener.keepAliveMinMilliseconds == 1_000)
        #expect(listener.maxConcurrentStreams == 5)
    }

    @Test("every flag of etcd is accepted")
    func complete() {
        for option in GRPCProxyOptions.flags {
            let value =
                switch option.kind {
                case .boolean: "false"
                case .duration: "1s"
                case .signed, .unsigned: "0"
                case .text, .list: ""
                }
            guard case .start = parse("--\(option.name)=\(value)") else {
                Issue.record("\(option.name)")
                continue
            }
        }
    }

    @Test(
        "invalid combinations have etcd's texts",
        arguments: [
            (["--resolver-prefix=/p"], "invalid resolver-ttl 0"),
            (["--resolver-ttl=5"], "invalid resolver-prefix \"\""),
            (
                ["--resolver-prefix=/p", "--resolver-ttl=5", "--advertise-client-url="],
                "invalid advertise-client-url \"\""
            ),
            (["--namespace"], "Error: flag needs an argument: --namespace"),
            (
                ["--resolver-ttl=x"],
                "Error: invalid argument \"x\" for \"--resolver-ttl\" flag: strconv.ParseInt: "
                    + "parsing \"x\": invalid syntax"
                    + "\n   the value must be a whole number of seconds, in digits only"
            ),
        ])
    func rejections(words: [String], message: String) {
        guard case .failure(let text) = GRPCProxyOptions.parse(["start"] + words) else {
            Issue.record("accepted")
            return
        }
        #expect(text.hasPrefix(message), "\(text)")
    }

    @Test("without `start`, the help names it")
    func help() {
        guard case .help(let text) = GRPCProxyOptions.parse([]) else {
            Issue.record("no help")
            return
        }
        #expect(text.hasPrefix("grpc-proxy related command\n"))
        #expect(text.contains("  start       start the grpc proxy\n"))
    }
}
