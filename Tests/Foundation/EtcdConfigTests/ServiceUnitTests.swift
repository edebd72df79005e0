//  The settings that tools find in the units of packages, and in hand-written ones.

import CommandLineParser
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdConfig

@Suite(.oneAtATime) struct ServiceUnitTests {
    private static let files = [
        "/etc/default/etcd": "DAEMON_ARGS=\"--wal-dir /wal --name=b\"",
        "/etc/etcd.conf": "ETCD_NAME=\"c\"\nETCD_DATA_DIR=\"/c.etcd\"",
        "/srv/etcd.yml": "name: d\nwal-dir: wal\n",
    ]

    private func settings(_ command: String, _ properties: String) throws -> MemberSettings {
        let shown = "ExecStart={ path=/x ; argv[]=\(command) ; ignore_errors=no ; pid=0 }\n"
        return try MemberSettings(
            file: nil, service: ServiceUnit(shown: shown + properties), environment: [:],
            readFile: { path in
                if let text = Self.files[path] { return Array(text.utf8) }
                throw FileError(kind: .notFound, operation: "open", path: path, reason: "")
            }, host: ConfigHost(isInitialized: { _, _ in true }))
    }

    @Test(
        "Flags override environment files, which override the unit's variables",
        arguments: [
            (
                "/usr/bin/etcd-swift",
                "Environment=ETCD_NAME=a \"ETCD_DATA_DIR=/a b\"\n"
                    + "EnvironmentFiles=/missing (ignore_errors=yes)", ["a", "/a b", ""]
            ),
            (
                "/usr/bin/etcd-swift $DAEMON_ARGS",
                "Environment=DAEMON_ARGS= ETCD_NAME=a ETCD_DATA_DIR=/a\n"
                    + "EnvironmentFiles=/etc/default/etcd (ignore_errors=yes)", ["b", "/a", "/wal"]
            ),
            (
                #"/bin/bash -c GOMAXPROCS=$(nproc) /usr/bin/etcd-swift --name="${ETCD_NAME}" "#
                    + #"--data-dir="${ETCD_DATA_DIR}" --wal-dir="${ETCD_WAL_DIR}""#,
                "EnvironmentFile=/etc/etcd.conf (ignore_errors=yes)", ["c", "/c.etcd", ""]
            ),
            (
                "/bin/etcd --enable-v2 --data-dir keys & more -name e-1", "WorkingDirectory=!/srv/",
                ["e-1", "/srv/keys & more", ""]
            ),
            (
                "/bin/etcd --name x --config-file etcd.yml", "WorkingDirectory=/srv",
                ["d", "/srv/d.etcd", "/srv/wal"]
            ),
            ("/bin/sh -c etcd --name f --log-level info 2>&1", "", ["f", "/f.etcd", ""]),
            ("/opt/start-etcd --name g", "", [nil, nil, ""]),
        ] as [(String, String, [String?])])
    func units(command: String, properties: String, expected: [String?]) throws {
        let found = try settings(command, properties)
        #expect([found["name"], found.dataDirectory, found.walDirectory] == expected)
    }

    @Test("The files are read as by the release of systemd that runs the service")
    func release() throws {
        for (version, expected) in [("219", "ab"), ("v252.39-1~deb12u2", "a\\b"), ("254", "c")] {
            let shown = "Version=\(version)\nExecStart=x\nEnvironmentFiles=/e (ignore_errors=yes)"
            let variables = try ServiceUnit(shown: shown)?.variables { _ in
                Array("ETCD_NAME='a\\b'\n# \\\nETCD_NAME=c".utf8)
            }
            #expect(variables == ["ETCD_NAME": expected])
        }
    }

    @Test("The sandbox hides some paths, and lets the service write to few")
    func sandbox() throws {
        let shown = """
            ExecStart=x\nProtectSystem=strict\nProtectHome=yes\nPrivateTmp=yes\nStateDirectory=e
            ReadWritePaths=-/data/ /wal
            """
        let service = try #require(ServiceUnit(shown: shown))
        for (path, writes, cause) in [
            ("/var/lib/e", true, nil), ("/data/x", true, nil), ("/wal", true, nil),
            ("/etc/key", false, nil), ("/var/lib/etcd", true, "ReadWritePaths"),
            ("/root/key", false, "ProtectHome"), ("/tmp/key", false, "PrivateTmp"),
        ] {
            let obstacle = service.obstacle(to: [path], writes: writes)
            #expect(cause.map { obstacle?.contains($0) == true } ?? (obstacle == nil), "\(path)")
        }
    }

    @Test(
        "A value that a shell computes is not guessed",
        arguments: [
            "--name $(hostname -s)", "--data-dir /data >> /var/log/etcd", "--wal-dir /$HOSTNAME",
        ])
    func shell(flag: String) {
        #expect(throws: ValueError.self) { try settings("/bin/sh -c etcd \(flag)", "") }
    }
}
