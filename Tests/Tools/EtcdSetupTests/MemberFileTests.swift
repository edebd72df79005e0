//  The directory of `setup`, and the archives that it makes for the machines.

import EtcdTLS
import EtcdToolSupport
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing
import X509

@testable import EtcdSetup

/// Returns the archives of two members of a new cluster.
private func archives() throws -> [[UInt8]] {
    let temporary = TemporaryDirectory()
    let places = try ["a=10.0.0.1,lb.example", "b=fd00::2"].map(MemberPlace.init)
    _ = try SetupDirectory.create(temporary.path, members: places)
    return try ["a", "b"].map { try PosixFileSystem().readToEnd("\(temporary.path)/\($0).tar") }
}

@Suite("Files of setup", .oneAtATime)
struct MemberFileTests {
    @Test("an archive returns its files")
    func roundTrip() throws {
        var random = RandomSource(seed: 1)
        for _ in 0..<30 {
            var files: [String: [UInt8]] = [:]
            for number in 0..<Int.random(in: 1...4, using: &random) {
                let count = [0, 1, 511, 512, 513].randomElement(using: &random)!
                files["d/\(number)"] = (0..<count).map { _ in .random(in: 0...255, using: &random) }
            }
            #expect(try TarFile.files(in: TarFile.bytes(of: files, time: 1_800_000_000)) == files)
        }
    }

    @Test("a damaged archive is refused, or has the same member and certificates")
    func damage() throws {
        let archive = try archives()[0]
        let intact = try MemberFile(archive)
        var random = RandomSource(seed: 2)
        for _ in 0..<300 {
            var damaged = archive
            let place = Int.random(in: archive.indices, using: &random)
            if Bool.random(using: &random) {
                damaged.removeSubrange(place...)
            } else {
                damaged[place] = .random(in: 0...255, using: &random)
            }
            guard let file = try? MemberFile(damaged) else { continue }
            #expect(file.settings.own == intact.settings.own)
            #expect(try file.tlsFiles() == intact.tlsFiles())
        }
    }

    @Test("an archive with other paths, settings or certificates is refused")
    func foreignParts() throws {
        let (own, sibling) = try { (try TarFile.files(in: $0[0]), try TarFile.files(in: $0[1])) }(
            archives())
        let stranger = try TarFile.files(in: archives()[0])
        let settings = try #require(own["etcd-swift.conf"])
        func pair(_ name: String, of files: [String: [UInt8]]) -> [String: [UInt8]] {
            files.filter { $0.key.hasPrefix("tls/\(name).") }
        }
        let changes: [[String: [UInt8]]] = [
            ["../etc/cron.d/x": []], ["/etc/passwd": []],
            ["etcd-swift.conf": settings + "ETCD_DATA_DIR=/etc\n".utf8],
            ["etcd-swift.conf": settings + "LD_PRELOAD=/x.so\n".utf8],
            ["etcd-swift.conf": settings + "ETCD_CLIENT_CERT_AUTH=false\n".utf8],
            ["etcd-swift.conf": settings + "ETCD_INITIAL_CLUSTER_TOKEN='$(id)'\n".utf8],
            ["setup.conf": Array("LD_PRELOAD=/x.so\n".utf8)],
            ["tls/member.key": try #require(sibling["tls/member.key"])],
            pair("member", of: sibling), pair("peer", of: sibling), pair("peer", of: stranger),
            pair("ca", of: stranger), stranger.filter { $0.key == "tls/peer.crl" },
        ]
        for change in changes {
            let archive = TarFile.bytes(of: own.merging(change) { $1 }, time: 0)
            #expect(throws: ToolError.self, "\(change.keys)") { try MemberFile(archive) }
        }
        #expect(try MemberFile(TarFile.bytes(of: own, time: 0)).settings.own.name == "a")
    }

    @Test("certificates work with a clock that is an hour behind, and name a clock that is far off")
    func clocks() throws {
        let file = try MemberFile(archives()[0])
        let now = CivilDate(SystemClock().now().wall).unixSeconds
        try file.checkDates(now: now - 3_600)
        for days in [-2, 366] {
            let error = #expect(throws: ToolError.self) {
                try file.checkDates(now: now + days * 86_400)
            }
            #expect(error?.message.contains("the clock of this machine") == true)
        }
    }

    @Test("a renewal extends a CA that ends soon, and its old certificates stay valid")
    func extendedAuthority() throws {
        let temporary = TemporaryDirectory()
        let now = CivilDate(SystemClock().now().wall).unixSeconds
        let old = try SetupDirectory.create(temporary.path, members: [MemberPlace("a=h")]).authority
        let short = try KeyPair(authority: "", extending: old, validity: now - 10...now + 86_400)
        try PosixFileSystem().write(short.certificate.pem(), to: "\(temporary.path)/ca.crt")
        let client = try short.issue(to: "pay", validity: now...now + 10)
        let directory = try SetupDirectory(temporary.path)
        try directory.issueToMembers()
        try directory.commit()
        let file = try MemberFile(PosixFileSystem().readToEnd("\(temporary.path)/a.tar"))
        #expect(file.authority.end > file.member.certificate.end)
        #expect(file.authority.subject == client.certificate.issuer)
        #expect(
            file.authority.publicKey.isValidSignature(
                client.certificate.signature, for: client.certificate))
    }

    @Test("a command with a clock that is years ahead forgets no certificate")
    func clockAhead() throws {
        let temporary = TemporaryDirectory()
        let first = try SetupDirectory.create(temporary.path, members: [MemberPlace("a=h")])
            .record.issued[0]
        let ahead = try SetupDirectory(temporary.path, in: Surroundings(now: first.end + 86_400))
        try ahead.issueToAdministrator()
        ahead.record.revokeCertificates(of: "root")
        #expect(ahead.record.revoked.contains(first))
    }

    @Test(
        "a directory whose path Compose or systemd would change is refused",
        arguments: ["a$b", "a #b", "a\\b"])
    func unfitPath(name: String) throws {
        let temporary = TemporaryDirectory()
        #expect(throws: ToolError.self) {
            try SetupDirectory.create("\(temporary.path)/\(name)", members: [MemberPlace("a=h")])
        }
    }

    @Test("a record of format 1 opens whole")
    func format1() throws {
        let temporary = TemporaryDirectory()
        _ = try SetupDirectory.create(temporary.path, members: [MemberPlace("a=h")])
        let text = """
            {"format": 1, "token": "t", "retiredUsers": ["pay"],
             "members": [{"place": {"name": "b", "hosts": ["fd00::1", "lb"]}, "user": "u"}],
             "teams": [{"name": "pay", "user": "pay~2", "password": "p", "hasCertificate": true}],
             "issued": [{"kind": "peer", "holder": "b", "user": "u", "serial": "7f00", "end": 9},
               {"kind": "team", "holder": "pay", "user": "pay", "serial": "01", "end": 9}]}
            """
        try PosixFileSystem().write(Array(text.utf8), to: "\(temporary.path)/setup.json")
        let record = try SetupDirectory(temporary.path).record
        #expect(record.token == "t" && record.retiredUsers == ["pay"])
        #expect(try record.members.map(\.place) == [MemberPlace("b=fd00::1,lb")])
        #expect(record.teams.map { "\($0.name) \($0.user):\($0.password!)" } == ["pay pay~2:p"])
        #expect(
            record.issued.map(\.serial.bytes) == [[0x7F, 0], [1]] && record.issued[0].end == 9)
        #expect(record.revoked.clients.map(\.bytes) == [[1]] && record.revoked.peers.isEmpty)
        #expect(try SetupRecord(record.bytes(), path: "").bytes() == record.bytes())
    }

    @Test("a record of format 2 opens whole")
    func format2() throws {
        let record = try SetupRecord(Array(Self.record.utf8), path: "")
        #expect(record.settings.values == ["ETCD_CONSOLE": "off"])
        #expect(record.generation == 7 && record.teams[0].formerPasswords == ["leaked"])
        #expect(record.teams[0].password == nil && record.issued[0].serial.bytes == [0x7F, 0])
        #expect((record.revoked.clients + record.revoked.peers).map(\.bytes) == [[10], [11]])
    }

    private static let record = """
        {"format": 2, "token": "t", "retiredUsers": ["pay"], "generation": 7,
         "members": [{"place": {"name": "b", "hosts": ["lb"]}, "user": "u"}],
         "teams": [{"name": "pay", "user": "pay~2", "formerPasswords": ["leaked"],
                    "hasCertificate": true}],
         "issued": [{"kind": "peer", "holder": "b", "user": "u", "serial": "7f00", "end": 9}],
         "revoked": {"clients": ["0a"], "peers": ["0b"]},
         "settings": {"values": {"ETCD_CONSOLE": "off"}}}
        """

    @Test(
        "a slip in the record is named by its place",
        arguments: [
            (#""u"}],"#, #""u"}]"#, "line 3"), (#""end": 9"#, #""end": "9""#, "issued[0].end"),
            ("hasCertificate", "hasCert", "teams[0].hasCertificate"),
            ("0b", "0g", "revoked.peers[0]"),
            (#""lb""#, #""lb:1""#, "members[0].place"),
            (#""format": 2"#, #""format": 3"#, "format"),
            (#"["pay"]"#, #"["u"]"#, "retiredUsers"), (#""peer","#, #""pier","#, "issued[0].kind"),
        ])
    func slips(right: String, wrong: String, place: String) {
        let error = #expect(throws: ToolError.self) {
            try SetupRecord(Array(Self.record.replacing(right, with: wrong).utf8), path: "f")
        }
        #expect(error?.message.hasPrefix("f is invalid at \(place): ") == true)
    }

    @Test(
        "the settings of the cluster change nothing that belongs to one machine",
        arguments: [
            ("ETCD_NAME=a", "each machine"), ("ETCD_DATA_DIR=/x", "each machine"),
            ("ETCD_REQUIRE_AUTH=false", "each machine"), ("ETCD_FORCE_NEW_CLUSTER=true", "split"),
            ("ETCD_BACKUP_ULR=s3://b", "mean ETCD_BACKUP_URL?"), ("LD_PRELOAD=x", "not a setting"),
            ("ETCD_QUOTA_BACKEND_BYTES=lots", "lots"), ("\n\nbackups on", "line 3"),
        ])
    func wrongSettings(text: String, cause: String) throws {
        let place = try MemberPlace("a=10.0.0.1")
        let error = #expect(throws: ToolError.self) {
            try ClusterSettings(Array(text.utf8), path: "f")
                .config(
                    of: MemberConfiguration(own: place, members: [place], token: "t"), path: "f")
        }
        #expect(error?.message.contains(cause) == true)
    }

    @Test("a set of files with one that cannot be written changes none")
    func failedWrite() throws {
        let temporary = TemporaryDirectory()
        try PosixFileSystem().write([1], to: "\(temporary.path)/a")
        var changes = FileSet()
        changes.add("\(temporary.path)/a", [2])
        changes.add("\(temporary.path)/missing/b", [2])
        #expect(throws: ToolError.self) { try changes.commit() }
        #expect(try PosixFileSystem().list(temporary.path) == ["a"])
        #expect(try PosixFileSystem().readToEnd("\(temporary.path)/a") == [1])
    }
}
