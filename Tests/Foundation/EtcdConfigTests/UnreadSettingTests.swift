//  A setting that was not read stops a start only if it would change the protection or the data.

import EtcdConfig
import TestSupport
import Testing

private let serviceFile = "/etc/etcd-swift/etcd-swift.conf"
private let secure = [
    "ETCD_LISTEN_CLIENT_URLS": "https://127.0.0.1:1", "ETCD_CERT_FILE": "/c", "ETCD_KEY_FILE": "/k",
    "ETCD_ADVERTISE_CLIENT_URLS": "https://127.0.0.1:1",
]
private let secureYAML = """
    listen-client-urls: https://127.0.0.1:1
    advertise-client-urls: https://127.0.0.1:1
    listen-peer-urls: https://127.0.0.1:2
    client-transport-security: {cert-file: /c, key-file: /k}
    peer-transport-security:
      cert-file: /c
      key-file: /k

    """

private func file(_ text: String, host: ConfigHost = ConfigHost()) -> ConfigOutcome {
    load(["--config-file=/c"], files: ["/c": text], host: host)
}

private func expectRefusal(
    _ outcome: ConfigOutcome, _ parts: String..., place: SourceLocation = #_sourceLocation
) {
    let message = failure(outcome, place).message
    for part in parts { #expect(message.contains(part), "\(message)", sourceLocation: place) }
}

@Suite("Settings that are not understood", .oneAtATime)
struct UnreadSettingTests {
    @Test(
        "a misspelt protection is refused with its line, also by a member with data",
        arguments: [
            ("ETCD_CFG_PEER_CERT_FILE", "/c", "ETCD_PEER_CERT_FILE=/c"),
            ("ETCD_CFG_PEER_CLIENT_CERT_AUTH", "yes", "ETCD_PEER_CLIENT_CERT_AUTH=true"),
            (
                "ETCD_CFG_LISTEN_PEER_URLS", "https://[::1]:1",
                "ETCD_LISTEN_PEER_URLS='https://[::1]:1'"
            ),
            ("ETCD_CLIENTCERTAUTH", "\"true\"", "ETCD_CLIENT_CERT_AUTH=true"),
            ("ETCD_SWIFT_TRUSTED_CA_FILE", "/ca", "ETCD_TRUSTED_CA_FILE=/ca"),
            ("export ETCD_CLIENT_CERT_AUTH", "true", "ETCD_CLIENT_CERT_AUTH=true"),
            (" ETCD_CLIENT_CERT_AUTH", "true", "ETCD_CLIENT_CERT_AUTH=true"),
            ("ETCD_TLS_MINVERSION", "TLS1.3", "ETCD_TLS_MIN_VERSION=TLS1.3"),
            ("etcd_backup_url", "/b", "ETCD_BACKUP_URL=/b"),
            ("ETCD_AUDIT-LOG ", "/a", "ETCD_AUDIT_LOG=/a"),
            ("ETCD_OPTS", "--debug --client-cert-auth", "ETCD_CLIENT_CERT_AUTH=true"),
            ("ETCD_ROOTPASSWORD", "hush", "ETCD_ROOT_PASSWORD=***"),
            ("ETCD_CONFIGFILE", "/e.yml", "--config-file /e.yml"),
        ])
    func protections(variable: String, value: String, line: String) {
        let outcome = load(
            [], secure.merging([variable: value]) { $1 },
            files: ["/e.yml": "client-transport-security: {client-cert-auth: true}"], host: withData
        )
        expectRefusal(outcome, variable, "   correct: \(line)\n")
        #expect(!failure(outcome).message.contains("hush"))
    }

    @Test("Bitnami's variables for TLS are refused, also if no URL has TLS yet")
    func bitnami() {
        expectRefusal(load([], ["ETCD_CFG_CERT_FILE": "/c"]), "--cert-file /c")
        let image = ["--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls=http://a:1"]
        expectRefusal(load(image, ["ETCD_CFG_LISTEN_CLIENT_URLS": "https://0.0.0.0:1"]), "https://")
    }

    @Test(
        "a similar name, or that of another program, is a warning without harmful advice",
        arguments: [
            ("ETCD_CLIENT_CERT_AUHT", "true", "ETCD_CLIENT_CERT_AUTH"),
            ("ECTD_AUTO_TLS", "true", "ETCD_AUTO_TLS"),
            ("ETCD_INITAL_CLUSTER", "a=http://a:1", "ETCD_INITIAL_CLUSTER"),
            ("ETCD_DATA_DISK", "/dev/sdb", nil), ("ETCD_CA_CERT_FILE", "/ca", nil),
            ("ETCD_PEER_CA_CERT_FILE", "/ca", nil), ("ETCD_CLIENT_CA_FILE", "/ca", nil),
            ("ETCD_CONF_FILE", "/none", nil), ("ETCD_KEY", "/k", nil),
            ("ETCD_DATA_PATH", "/d", nil),
            ("ETCD_BACKUP_DIR", "/b", nil), ("ETCD_BACKUP_ARGS", "--data-dir /d", nil),
        ] as [(String, String, String?)])
    func guesses(variable: String, value: String, hint: String?) {
        let warning = notices(load([], secure.merging([variable: value]) { $1 }))
            .first { $0.setting == variable }
        #expect(warning?.level == .warning)
        #expect(
            warning?.fields.first { $0.key == "hint" }?.value == hint.map { "did you mean \($0)?" })
    }

    @Test(
        "a misplaced setting that would change nothing is a warning",
        arguments: [
            secureYAML + "  trusted-ca-file: /ca\n  peer-client-cert-auth: true",
            secureYAML + "cert-file: /other\nauto-tls: true\nca-file: /ca",
            secureYAML + "  verify: true", secureYAML + "  peer-auto-tls: true",
            "cert-file: /c\nkey-file: /k\nclient-cert-auth: true\npeer-trusted-ca-file: /ca",
            "data_dir: ./default.etcd/", "initial_cluster_token: a\ninitial_cluster_state: new",
            "initial_cluster: default=http://localhost:2380", "apiVersion: v1\nname: a",
            "data-dir: /d\nbackup: {data-dir: /b}", "grafana: {join: 'http://a:1'}",
            "initial-cluster: default=http://localhost:2380\nregistry: http://a:1",
            "backup_recipients: age1",
            "listen-peer-urls: https://127.0.0.1:1\n"
                + "peer-transport-security: {auto-tls: true, peer-client-cert-auth: true}",
            "prometheus: {data-dir: /p}", "audit: {log: true}",
            "backup: {url: /b}",
        ])
    func withoutEffect(text: String) {
        #expect(notices(file(text)).contains { $0.message.hasPrefix("unrecognized key") })
    }

    @Test("a misspelt configuration file matters only by what it has")
    func otherFile() {
        for files in [[:], ["/e": "max-wals: 7"]] {
            #expect(started(load(["--config=/e"], ["ETCD_CONFIGFILE": "/e"], files: files)) != nil)
        }
        expectRefusal(
            load(["--config=/e"], files: ["/e": "data-dir: /d"]), "correct: --config-file /e")
        for text in [
            "export ETCD_CONFIG_FILE=/e", "DAEMON_ARGS=--config-file /e",
            "Environment=ETCD_CONFIG_FILE=/e",
        ] {
            let outcome = load(
                [], [Setting.serviceFileVariable: "/s"],
                files: ["/s": text, "/e": "ETCD_ROOT_PASSWORD=hush"])
            expectRefusal(outcome, "without authentication", "correct: --config-file /e")
        }
    }

    @Test(
        "a line at the top of a file that is no setting is named",
        arguments: ["set -a", "// the member", "// see http://a/b", "cat > /etc/etcd.conf <<END"],
        ["ETCD_NAME=a", "name: a\nmax-wals: 7"])
    func strayLine(line: String, settings: String) {
        let outcome = file("#!/bin/sh\n\(line)\n\(settings)")
        expectRefusal(outcome, "/c:2: expected KEY", "a comment begins with #")
    }

    @Test(
        "a misspelt origin of the data is refused, unless the member has data",
        arguments: [
            ("ETCD_DATADIR", "/d", "ETCD_DATA_DIR=/d"),
            ("ETCD_CFG_WAL_DIR", "/w", "ETCD_WAL_DIR=/w"),
            (
                "ETCD_INITIALCLUSTER", "a=http://a:1,b=http://b:1",
                "ETCD_INITIAL_CLUSTER=a=http://a:1,b"
            ),
            ("ETCD_START_FROM_SNAPSHOT", "yes", "first run: etcd-swift snapshot restore FILE"),
            ("ETCD_DISASTER_RECOVERY", "TRUE", "first run: etcd-swift snapshot restore FILE"),
        ])
    func origins(variable: String, value: String, line: String) {
        let environment = [variable: value, "ETCD_NAME": "a"]
        expectRefusal(load([], environment), variable, "   correct: \(line)")
        expectRefusal(file("\(variable)=\(value)"), variable)
        #expect(started(load([], environment, host: withData))?.dataDirectory == "a.etcd")
    }

    @Test(
        "harmless variables stay warnings",
        arguments: [
            ("ETCD_PORT", "tcp://10.0.0.1:2379"), ("ETCD_SERVICE_HOST", "10.0.0.1"),
            ("ETCD_DISCOVERY_PORT", "tcp://10.0.0.1:1"),
            ("ETCD_PEER_PORT_2380_TCP_ADDR", "10.0.0.1"),
            ("ETCD_CFG_LOG_LEVEL", "debug"), ("ETCD_CFG_CLIENT_CERT_AUTH", "false"),
            ("ETCD_START_FROM_SNAPSHOT", "no"), ("ETCD_ON_K8S", "yes"), ("ETCD_VER", "v3.5.0"),
            ("ETCD_PEER_URLS", "http://a:1"), ("ETCD_INITIAL_CLUSTER_SIZE", "3"),
            ("ETCD_CLIENT_CERT", "/c"), ("ETCD_1_DATA_DIR", "/d"),
            ("ETCD_ENDPOINTS", "https://a:1"), ("ETCD_CACERT", "/ca"), ("ETCD_DATA", "/host/etcd"),
            ("ETCD_EXTRA_AUTH_FLAGS", "--cert-file /c"), ("ETCD_CLUSTER_DOMAIN", "a.local"),
        ])
    func harmless(variable: String, value: String) {
        #expect(notices(load([], [variable: value])).contains { $0.setting == variable })
    }

    @Test("no correction weakens the member, and no tool stops for an unknown variable")
    func direction() {
        let stale = [
            "ETCD_CLIENT_CERT_AUTH": "true", "ETCD_CFG_CLIENT_CERT_AUTH": "false",
            "ETCD_CFG_ENABLE_V2": "true", "ETCD_CFG_PEER_SKIP_CLIENT_SAN_VERIFICATION": "true",
        ]
        #expect(started(load([], stale))?.clientTLS.clientCertAuth == true)
        #expect(started(load([], ["ETCD_CERT": "/c"], host: ConfigHost().forTool)) != nil)
    }

    @Test("a password that has become a part of another value is refused, and never shown")
    func swallowedPassword() {
        for name in ["NAME", "INITIAL_CLUSTER_TOKEN", "MAX_WALS"] {
            for rest in ["ETCD_ROOT_PASSWORD=hush", " ETCD_DEBUG=true AWS_SECRET_ACCESS_KEY=hush"] {
                let message = failure(file("ETCD_\(name)=1\(rest)")).message
                #expect(!message.contains("hush"), "\(message)")
            }
        }
    }

    @Test("a key that is given in place of its path is refused, and never shown")
    func inlineKey() {
        for key in ["-----BEGIN PRIVATE KEY-----\nhush\n", "LS0tLS1CRUdJThush"] {
            for variables in [["ETCD_KEY_FILE": key], ["ETCD_PEER_KEY_FILE": key]] {
                let message = failure(load([], secure.merging(variables) { $1 })).message
                #expect(
                    message.contains("give its path") && !message.contains("hush"), "\(message)")
                #expect(!printed([], variables).contains("hush"))
            }
        }
    }

    @Test("a list of members that is wrapped, or restored, never gives a cluster of one")
    func members() {
        let list = "default=http://localhost:2380,b=http://127.0.0.1:1"
        let wrapped = list.replacing(",", with: ",\n  ")
        expectRefusal(file("ETCD_INITIAL_CLUSTER=\(wrapped)"), "/c:2", "on the one line")
        expectRefusal(
            load([], ["ETCD_INITIAL_CLUSTER": list, "ETCD_START_FROM_SNAPSHOT": "yes"]),
            "--data-dir default.etcd --initial-cluster \(list)\n")
    }

    @Test("a variable that repeats a setting, or is replaced by one, is harmless")
    func repeated() {
        let more = [
            "ETCD_CFG_CERT_FILE": "/other", "ETCD_OPTS": "--data-dir /d", "ETCD_DATADIR": "/e",
        ]
        let outcome = load(["--data-dir=/d"], secure.merging(more) { $1 })
        #expect(started(outcome)?.clientTLS.certFile == "/c")
    }

    @Test(
        "YAML with the wrong structure is refused with the right line",
        arguments: [
            (
                "initial-cluster:\n  n1: http://a:1\n  n2: http://b:1",
                "initial-cluster: 'n1=http://a:1,n2=http://b:1'"
            ),
            ("initial-cluster:\n- n1: http://a:1", "initial-cluster: 'n1=http://a:1'"),
            ("data-dir: {{ data }}", "a key must be a text"),
            ("data-dir:\n  path: /d", "data-dir cannot be a map"),
            ("etcd:\n  data-dir: /d", "correct: data-dir: '/d'"),
            ("data_dir: /d", "correct: data-dir: '/d'"), ("ETCD_DATA_DIR: /d", "data-dir: '/d'"),
            ("name: a\n---\ndata-dir: /d", "correct: data-dir: '/d'"),
            (
                secureYAML + "client-cert-auth: true",
                "correct: client-transport-security: {client-cert-auth: true}"
            ),
            (
                secureYAML + "  peer-trusted-ca-file: /ca",
                "correct: peer-transport-security: {trusted-ca-file: '/ca'}"
            ),
            (
                secureYAML + "  client-cert-auth: true\npeer-transport-security:\n"
                    + "  auto-tls: true", "repeated later"
            ),
            ("initial-cluster:\nb: http://b:1", "looks like a member"),
            ("apiVersion: apps/v1\nkind: StatefulSet", "manifest"),
            ("data_dir: &d /d", "correct: data-dir: '/d'"),
            ("name: a\n---\ndata-dir: /d\n]", "line 4"),
            (
                secureYAML + "t: &t {client-cert-auth: true}\nclient-transport-securty: *t",
                "securty"
            ),
            ("client-transport-security: true", "must be a map"),
            (
                secureYAML + "  peer-client-cert-auth: true",
                "peer-transport-security: {client-cert-auth: true}"
            ),
            (secureYAML + "client-crl-file: /l", "use flags or a KEY=VALUE file"),
            ("name: a\npeer-transport-security:\n\tauto-tls: true", "indented with a tab"),
        ])
    func yaml(text: String, advice: String) { expectRefusal(file(text), advice) }

    @Test("a map that only serves aliases is no setting")
    func anchors() {
        let text = "tls: &tls {trusted-ca-file: /ca}\npeer-transport-security: {<<: *tls}"
        #expect(started(file(text))?.peerTLS.trustedCAFile == "/ca")
    }

    @Test("a YAML file must not drop a protection or the data directory of a flag or variable")
    func besideYAML() {
        let files = ["/c": "name: a", "/d": secureYAML + "data-dir: /yaml"]
        expectRefusal(
            load(["--config-file=/c"], ["ETCD_DATA_DIR": "/d"], files: files), "data-dir: '/d'")
        expectRefusal(
            load(["--config-file=/d", "--client-cert-auth"], files: files),
            "{client-cert-auth: true}")
        let replaced = load(["--config-file=/d"], ["ETCD_DATA_DIR": "/d"], files: files)
        #expect(started(replaced)?.dataDirectory == "/yaml")
    }

    @Test(
        "a directory with stray or unexpanded text is refused, unless it has the member's data",
        arguments: [
            ("/d ", "a blank"), (" /d", "a blank"), ("/d\r", "a carriage return"),
            ("${DIR}", "nothing has expanded"), ("/d/$(hostname)", "nothing has expanded"),
            ("$DIR/d", "nothing has expanded"), ("~/d", "nothing has expanded"),
            ("/d/`hostname`", "nothing has expanded"), ("/d/%H", "nothing has expanded"),
            ("/d;", "punctuation"), ("=/d", "punctuation"), ("/d \\", "punctuation"),
            ("<DIR>", "nothing has expanded"), ("%DIR%", "nothing has expanded"),
            ("{{ dir }}", "nothing has expanded"), ("/d # data", "a comment"),
            ("\"/d\"", "the quotes"), ("/d\u{A0}", "no-break space"),
        ], ["data-dir", "wal-dir", "name"])
    func directories(mistake: (value: String, cause: String), name: String) {
        let variable = Setting.variable(for: name)
        for host in [ConfigHost(), withData] {
            for outcome in [
                load([], [variable: mistake.value], host: host),
                load(["--\(name)=\(mistake.value)"], host: host),
                file("\(variable)='\(mistake.value)'", host: host),
            ] {
                guard host.isInitialized("", "") else {
                    expectRefusal(outcome, mistake.cause, "would start without data")
                    continue
                }
                #expect(notices(outcome).contains { $0.message.contains(mistake.cause) })
            }
        }
    }

    @Test("a WAL in its own directory is no evidence for the data directory")
    func separateWAL() {
        var host = withData
        host.exists = { $0 == "/d/member" }
        expectRefusal(load(["--wal-dir=/w", "--data-dir=/d "], host: host), "--data-dir /d\n")
    }

    @Test("settings that have become one word or one line are refused")
    func joined() {
        expectRefusal(load(["--name n1"]), "contains a blank", "correct: --name=n1")
        expectRefusal(load(["--name", "--client-cert-auth"], secure), "--client-cert-auth=true")
        expectRefusal(
            load(["--log-level=info --data-dir /d"]), "--log-level info\n", "--data-dir /d\n")
        for text in ["ETCD_CORS=a \\\nETCD_AUDIT_LOG=/a", "ETCD_CORS=\"a\"ETCD_AUDIT_LOG=/a"] {
            expectRefusal(file(text), "ETCD_CORS=\"a\"\n", "ETCD_AUDIT_LOG=\"/a\"\n")
        }
        #expect(started(file("ETCD_CORS=\"a\"ETCD_MAX_WALS=7"))?.maxWALs == 5)
        expectRefusal(file("export ETCD_AUTO_TLS=true"), "correct: ETCD_AUTO_TLS=\"true\"")
        expectRefusal(
            file("[Service]\nEnvironment=\"ETCD_DATA_DIR=/d\"\nEnvironment=A=b"), "drop-in",
            "ETCD_DATA_DIR=\"/d\"")
    }

    @Test("the old name of the CA file is ambiguous where etcd 3.4 and later ignore it")
    func oldCAFile() {
        let old = secure.merging(["ETCD_CA_FILE": "/ca"]) { $1 }
        expectRefusal(load([], old, host: withData), "ambiguous", "ETCD_TRUSTED_CA_FILE=/ca")
        expectRefusal(
            file(
                "listen-peer-urls: https://127.0.0.1:1\n"
                    + "peer-transport-security: {auto-tls: true, ca-file: /ca}"), "ambiguous")
        for outcome in [
            load(["--ca-file=/ca"], secure), load(["--client-cert-auth"], old),
            load([], ["ETCD_CA_FILE": "/ca"]),
        ] {
            #expect(started(outcome)?.clientTLS.trustedCAFile == "/ca")
        }
    }
}

@Suite("The file of the service", .oneAtATime)
struct ServiceFileTests {
    /// Starts as the packaged unit does, with the variables that systemd has found in the file.
    private func start(_ text: String?, passed: [String: String] = [:]) -> ConfigOutcome {
        load(
            [], passed.merging([Setting.serviceFileVariable: serviceFile]) { $1 },
            files: text.map { [serviceFile: $0] } ?? [:])
    }

    @Test(
        "lines that systemd drops or changes fail the check and the start, if they matter",
        arguments: [
            ("backup-url=/b", "ETCD_BACKUP_URL=\"/b\""),
            ("client-cert-auth=true", "ETCD_CLIENT_CERT_AUTH=\"true\""),
            ("root-password=hush", "ETCD_ROOT_PASSWORD=***"),
            ("\u{FEFF}ETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("# C:\\\nETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("ETCD_HOST_WHITELIST=a,\\\r\nb\r\n", "ETCD_HOST_WHITELIST=\"a,b\""),
            ("ETCD_AUDIT_LOG='a\\b'", "ETCD_AUDIT_LOG=\"a\\\\b\""),
            ("data-dir=/other", "ETCD_DATA_DIR=\"/other\""),
            ("DAEMON_ARGS=--audit-log /a", "ETCD_AUDIT_LOG=\"/a\""),
            ("\u{A0}ETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("\u{FEFF}# a=\"\nETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("export ETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("ETCD_AUDIT_LOG /a", "ETCD_AUDIT_LOG=\"/a\""),
            ("ETCD_AUDIT_LOG=\"/a", "ETCD_AUDIT_LOG=\"/a\""),
            ("ETCD_NAME=a\ndata-dir: /d", "ETCD_DATA_DIR=\"/d\""),
            ("ETCD_NAME=a\nclient-cert-auth: true", "ETCD_CLIENT_CERT_AUTH=\"true\""),
            ("export ETCD_ROOT_PASSWORD=hush", "ETCD_ROOT_PASSWORD=***"),
            ("Environment=ETCD_ROOT_PASSWORD=hush", "ETCD_ROOT_PASSWORD=***"),
            ("[Service]\nEnvironment=ETCD_AUDIT_LOG=/a", "ETCD_AUDIT_LOG=\"/a\""),
        ])
    func dropped(text: String, line: String) {
        expectRefusal(start(text), "\(serviceFile):", "   correct: \(line)\n")
        let checked = check(["--config-file", serviceFile], files: [serviceFile: text])
        #expect(checked.code == 1 && checked.text.contains("   correct: \(line)\n"))
        #expect(!checked.text.contains("hush"))
    }

    @Test(
        "other lines that systemd drops are named, and have no effect in the check either",
        arguments: [
            "MAX_WALS=9", "max-wals=9", "\u{FEFF}ETCD_MAX_WALS=9", "export ETCD_MAX_WALS=9",
            "set -a", "// ETCD_DATA_DIR=/old", "// set ETCD_ROOT_PASSWORD to it",
            "export DB_PASS=hush", "TOKEN='hush", "CERT_FILE=/c", "DATA_DIR=/d", "BACKUP_URL=/b",
            "force-new-cluster=true",
        ])
    func harmless(text: String) {
        for outcome in [
            start(text), load(["--config-file", serviceFile], files: [serviceFile: text]),
        ] {
            #expect(started(outcome)?.maxWALs == 5 && !"\(notices(outcome))".contains("hush"))
            #expect(notices(outcome).contains { $0.message.hasPrefix("\(serviceFile):1") })
        }
    }

    @Test(
        "a dropped directory is not replaced by that of the unit",
        arguments: [
            "export ETCD_DATA_DIR=/d", "ETCD_DATA_DIR: /d", "Environment=ETCD_DATA_DIR=/d",
            "DAEMON_ARGS=--data-dir=/d",
        ])
    func directory(text: String) {
        expectRefusal(start(text, passed: ["ETCD_DATA_DIR": "/unit"]), "on other data")
    }

    @Test("bytes that are not UTF-8 make systemd drop all settings, also in another variable")
    func wholeFile() { expectRefusal(start("OTHER=\u{FFFD}\nETCD_MAX_WALS=7"), "not UTF-8") }

    @Test("a line that this systemd has passed on is accepted, and messages name it")
    func passed() {
        let text = "# C:\\\nETCD_MAX_WALS=7\nAWS_CONFIG_FILE=/a"
        let variables = ["ETCD_MAX_WALS": "7", "AWS_CONFIG_FILE": "/a"]
        #expect(started(start(text, passed: variables))?.maxWALs == 7)
        expectRefusal(
            start("\nETCD_MAX_WALS=x", passed: ["ETCD_MAX_WALS": "x"]), "\(serviceFile):2")
        let helper = load(
            ["--name=a"], [Setting.serviceFileVariable: "/e"], files: ["/e": "NAME=a\n\u{A0}# b"])
        #expect(started(helper)?.name == "a")
        // A drop-in may override the file, and the file may be closed to the service.
        #expect(started(start("ETCD_MAX_WALS=9", passed: variables))?.maxWALs == 7)
        #expect(started(start(nil, passed: variables))?.maxWALs == 7)
    }

    @Test("a file with variables is checked as an environment file anywhere")
    func elsewhere() {
        expectRefusal(file("ETCD_NAME=a\nbackup-url=/b"), "ETCD_BACKUP_URL=\"/b\"")
        #expect(started(file("name = a\nmax-wals = 7"))?.maxWALs == 7)
    }

    @Test("the check follows ETCD_CONFIG_FILE, as the service does")
    func nested() {
        let files = ["/c": "ETCD_NAME=a\nETCD_CONFIG_FILE=/y", "/y": "name: b"]
        #expect(started(load(["--config-file=/c"], files: files))?.name == "b")
        expectRefusal(file("ETCD_CONFIG_FILE=/none"), "open /none")
        let cycle = ["/a": "ETCD_CONFIG_FILE=/b", "/b": "ETCD_CONFIG_FILE=/a"]
        expectRefusal(load([], ["ETCD_CONFIG_FILE": "/a"], files: cycle), "only the first file")
    }
}
