//  The command line of `healthcheck`.

import TestSupport
import Testing

@testable import EtcdDiagnosis

private func query(
    _ arguments: [String], _ environment: [String: String] = [:], files: [String: String] = [:]
) -> HealthcheckQuery? {
    let outcome = HealthcheckQuery.read(
        arguments: arguments, environment: environment,
        readFile: { Array(try #require(files[$0]).utf8) })
    guard case .query(let query) = outcome else { return nil }
    return query
}

@Suite("Health check command line", .oneAtATime)
struct HealthcheckQueryTests {
    @Test(
        "the health check uses the addresses of the settings",
        arguments: [
            (["-listen-client-urls", "http://0.0.0.0:4001"], "http://127.0.0.1:4001"),
            (["--listen-client-urls=http://[::]:2379"], "http://[::1]:2379"),
            (["--listen-client-urls", "http://10.0.0.1:2379"], "http://10.0.0.1:2379"),
            (
                [
                    "--listen-client-urls", "https://10.0.0.1:2379", "--cert-file", "/c",
                    "--key-file", "/k", "--listen-metrics-urls", "http://0.0.0.0:2381",
                ], "http://127.0.0.1:2381"
            ),
            ([], "http://localhost:2379"),
        ])
    func healthCheckAddresses(flags: [String], endpoint: String) {
        let advertised =
            flags.isEmpty ? [] : ["--advertise-client-urls", "http://10.0.0.1:2379"]
        #expect(query(flags + advertised)?.endpoints == [endpoint])
    }

    @Test("the health check presents the member's certificate")
    func ownCertificate() {
        let found = query(
            ["--config-file", "/f"],
            files: [
                "/f": """
                ETCD_LISTEN_CLIENT_URLS="https://0.0.0.0:2379"
                ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.1:2379"
                ETCD_CERT_FILE="/cert"
                ETCD_KEY_FILE="/key"
                """
            ])
        #expect(found?.endpoints == ["https://127.0.0.1:2379"])
        #expect(found?.certificates == [.init(file: "/cert", keyFile: "/key")])
        #expect(found?.trustsAnyServer == true)
    }

    @Test("the health check uses each TLS flag and variable, or reports it as unused")
    func givenTLSOptions() {
        let member = [
            "--listen-client-urls=https://0.0.0.0:2379", "--advertise-client-urls=https://a:2379",
            "--cert-file=/server", "--key-file=/k", "--peer-cert-file=/peer", "--peer-key-file=/k",
        ]
        let flags = ["--cert=/flag", "--key=/k"]
        let variables = ["ETCDCTL_CERT": "/variable", "ETCDCTL_KEY": "/k"]
        #expect(query(member)?.certificates.map(\.file) == ["/server", "/peer"])
        #expect(query(member, variables)?.certificates.map(\.file) == ["/variable"])
        #expect(query(member + flags, variables)?.certificates.map(\.file) == ["/flag"])
        #expect(query(member + ["--key=/k"]) == nil)
        #expect(query(member + ["--cacert=/ca"])?.trustsAnyServer == false)
        #expect(query(member + ["--insecure-skip-tls-verify=false"])?.trustsAnyServer == false)
        let both = member + ["--listen-metrics-urls=http://127.0.0.1:2381"]
        #expect(query(both + flags)?.endpoints == ["https://127.0.0.1:2379"])
        #expect(query(both, variables)?.endpoints == ["http://127.0.0.1:2381"])
        #expect(query(flags)?.unusedFlags == ["--cert", "--key"])
        #expect(query(["--endpoints=http://a:1", "--cacert=/ca"])?.unusedFlags == ["--cacert"])
    }

    @Test("endpoints without a scheme get it from the options")
    func schemes() {
        #expect(query(["--endpoints", "a:1, b:2"])?.endpoints == ["http://a:1", "http://b:2"])
        #expect(query(["--endpoints=a:1", "--cacert", "/ca"])?.endpoints == ["https://a:1"])
        #expect(query(["--endpoints=a:1"])?.trustsAnyServer == false)
        #expect(query(["--endpoints=a:1", "--timeout", "250ms"])?.timeoutMilliseconds == 250)
    }

    @Test(
        "invalid endpoints and options are rejected",
        arguments: [
            ["--endpoints", ""], ["--endpoints"], ["--timeout", "5"], ["--timeout", "0"],
            ["--endpoints", "a:1", "--name", "x"], ["config", "print"], ["--serializable=maybe"],
            ["--no-such-flag"], ["--listen-client-urls", "ftp://x"],
        ])
    func rejected(arguments: [String]) {
        #expect(query(arguments) == nil)
    }
}
