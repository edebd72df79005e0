//  The table of commands, and the help, manual page, completion and health checks derived from it.

import TestSupport
import Testing

@testable import EtcdConfig

private func query(
    _ arguments: [String], _ environment: [String: String] = [:], files: [String: String] = [:]
) -> HealthcheckQuery? {
    let outcome = HealthcheckQuery.read(
        arguments: arguments, environment: environment,
        readFile: { path in
            guard let text = files[path] else { throw MissingFile(path: path) }
            return Array(text.utf8)
        })
    guard case .query(let query) = outcome else { return nil }
    return query
}

@Suite("Commands", .oneAtATime)
struct CommandTests {
    @Test("every command and option has a help text")
    func help() {
        for path in ProgramCommand.all {
            #expect(path.command.short.hasSuffix("."), "\(path.text)")
            // The options of these commands have the texts of etcd.
            if path.words.last == "start" { continue }
            for flag in path.command.flags {
                #expect(flag.isHidden || flag.help.hasSuffix("."), "\(flag.name)")
            }
        }
    }

    @Test("the man page names every setting and command, and contains no accidental roff requests")
    func manual() {
        let page = ManualPage.roff
        for setting in Setting.all {
            let name = setting.name.replacing("-", with: "\\-")
            #expect(page.contains("\\fB\\-\\-\(name)\\fR"), "\(setting.name)")
        }
        let requests: Set<String> = [
            "TH", "SH", "SS", "TP", "B", "BR", "I", "br", "nf", "fi", "RS", "RE",
        ]
        for line in page.split(separator: "\n") where line.hasPrefix(".") || line.hasPrefix("'") {
            let request = String(line.dropFirst().prefix { $0 != " " })
            #expect(line.hasPrefix(".") && requests.contains(request), "\(line)")
        }
        guard case .print(let shown) = load(["man"]) else {
            Issue.record("no page")
            return
        }
        #expect(shown == page)
    }

    @Test("completion offers every flag")
    func completion() {
        func offered(_ words: String...) -> [String] {
            guard case .print(let text) = load(["__complete"] + words) else { return [] }
            return text.split(separator: "\n").dropLast().map { String($0.prefix { $0 != "\t" }) }
        }
        for flags in [offered("--"), offered("-name", "a", "-"), offered("config", "check", "-")] {
            #expect(Set(Setting.all.map { "--\($0.name)" }).subtracting(flags) == [])
        }
        #expect(offered("heal") == ["healthcheck"])
        #expect(offered("--name", "a", "heal") == [])
        #expect(offered("config", "") == ["check", "print"])
        #expect(offered("healthcheck", "--insecure-s") == ["--insecure-skip-tls-verify"])
        #expect(offered("-initial-cluster-state=e") == ["existing"])
        #expect(failure(load(["completion", "csh"])).code == 2)
        #expect(failure(load(["completion"])).message.contains("bash, zsh, fish"))
    }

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

@Suite("Log rotation", .oneAtATime)
struct LogRotationTests {
    private func rotation(_ json: String) -> ServerConfig.LogRotation? {
        let outcome = load([
            "--enable-log-rotation", "--log-outputs", "/log", "--log-rotation-config-json", json,
        ])
        guard case .run(let config, _) = outcome else { return nil }
        return config.logRotation
    }

    @Test("missing fields have their defaults, as does a size of 0 megabytes")
    func defaults() {
        #expect(rotation("{}")?.maxBytes == 100 << 20)
        #expect(rotation(#"{"maxsize": 0}"#)?.maxBytes == 100 << 20)
        let all = rotation(
            #"{"maxsize": 5, "maxage": 7, "maxbackups": 3, "localtime": true, "compress": true}"#)
        #expect(all?.maxBytes == 5 << 20)
        #expect(all?.maxAgeDays == 7 && all?.maxBackups == 3)
        #expect(all?.usesLocalTime == true && all?.compresses == true)
    }

    @Test(
        "other JSON values are rejected",
        arguments: [
            "", "x", "[]", "{", #"{"maxsize": "a"}"#, #"{"compress": 1}"#,
        ])
    func rejected(json: String) {
        #expect(rotation(json) == nil)
    }

    @Test("rotation is disabled by default")
    func off() {
        #expect(started(load([]))?.logRotation == nil)
    }
}
