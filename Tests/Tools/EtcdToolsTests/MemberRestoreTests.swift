//  A restore with the member's own configuration: its members, its directories and its old data.

import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdToolSupport
import Glibc
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct MemberRestoreTests {
    private let place = ToolDirectory()
    private var directory: DataDirectory {
        DataDirectory(root: "\(place.root)/new/data", walDirectory: "\(place.root)/wal")
    }

    private func url(_ name: Character) -> String { "http://127.0.0.\(name):2380" }

    private func list(_ names: String) -> String {
        names.map { "\($0)=\(url($0))" }.joined(separator: ",")
    }

    private func members(_ names: String) -> [Member] {
        names.map {
            Member(id: MemberID(1), peerURLs: [url($0)], isLearner: $0 == "9", name: "\($0)")
        }
    }

    /// Each digit is a member. Member 1 is restored, and member 9 is a learner.
    @Test(
        "The members come from the configuration or the backup, unless these contradict each other",
        arguments: [
            ("123", "1239", "123"), (nil, "1239", "123"), ("123", "456", "123"), ("123", "", "123"),
            (nil, "", "1"), (nil, "4", nil), ("1", "123", nil), ("124", "123", nil),
            (nil, "456", nil), ("123", "2", nil), ("1234", "234", nil),
        ] as [(String?, String, String?)])
    func members(configured: String?, saved: String, expected: String?) throws {
        let saved = members(saved)
        var cluster = ConfiguredCluster(
            name: "1", peerURLs: url("1"), configuredList: configured.map(list))
        #expect((try? cluster.resolve(saved: saved, token: "t"))?.list == expected.map(list))
        cluster.givenList = list("71")
        cluster.name = nil
        let chosen = try cluster.resolve(saved: saved, token: "t")
        #expect(chosen.list == list("71") && chosen.local.name == "1")
    }

    @Test(
        "Without settings, only the name or the old data shows which member is restored",
        arguments: [
            (nil, "123", nil), ("2", "123", "2"), ("4", "123", nil), (nil, "3", "3"),
            (nil, "4", nil),
        ]
            as [(String?, String, String?)])
    func withoutSettings(name: String?, saved: String, local: String?) throws {
        let cluster = try? ConfiguredCluster(name: name, replaced: members("3")).resolve(
            saved: members(saved), token: "t")
        #expect(cluster?.local.name == local)
        #expect(cluster?.list == local.map { _ in list(saved) })
    }

    @Test(
        "No error offers a cluster of one, even if only the old data knows the other members",
        arguments: [("1", "123", ""), (nil, "456", ""), ("1", "1", "123"), (nil, "1", "123")]
            as [(String?, String, String)])
    func offers(configured: String?, saved: String, old: String) throws {
        let cluster = ConfiguredCluster(
            name: "1", peerURLs: url("1"), configuredList: configured.map(list),
            replaced: members(old))
        let error = try #require(throws: ToolError.self) {
            try cluster.resolve(saved: members(saved), token: "t")
        }
        let offers = error.message.split(separator: ": --initial-cluster ").dropFirst()
        #expect(offers.map { String($0) } == (saved == "456" ? [] : [list("123")]))
    }

    @Test("The package's default settings do not turn a member of three into a cluster of one")
    func defaultSettings() {
        let url = InitialCluster.standardURL
        let saved = [Member(id: MemberID(1), peerURLs: [url], isLearner: false, name: "default")]
        var cluster = ConfiguredCluster(name: "default", peerURLs: url)
        #expect(throws: Never.self) { try cluster.resolve(saved: saved, token: "t") }
        cluster.replaced = members("123")
        #expect(throws: ToolError.self) { try cluster.resolve(saved: saved, token: "t") }
    }

    @Test("Members that have replaced others since the backup are not forgotten")
    func replacedMembers() {
        let cluster = ConfiguredCluster(name: "1", peerURLs: url("1"), replaced: members("145"))
        #expect(throws: ToolError.self) { try cluster.resolve(saved: members("123"), token: "t") }
    }

    @Test(
        "A scheduled backup gets a higher revision than the data that it replaces",
        arguments: [(56, 1), (1_000_000_006, 1), (1_000_000_056, 2), (2_000_000_006, 2)]
            as [(Int64, UInt64)])
    func revision(replaced: Int64, billions: UInt64) throws {
        let revision = RestoredRevision(
            given: nil, role: .firstOfSeveral, source: .scheduled, highest: 6, replaced: replaced)
        #expect(try revision.bump { 6 } == billions * 1_000_000_000)
    }

    @Test(
        "The amount also lifts the v2 index above that of the old data, if any amount can",
        arguments: [(204, 1), (100_000_009, 2), (250_000_000, 3), (5_000_000_000, 1)]
            as [(UInt64, UInt64)])
    func v2Index(seen: UInt64, billions: UInt64) throws {
        let revision = RestoredRevision(
            given: nil, role: .firstOfSeveral, source: .scheduled, highest: 0, replaced: 6,
            v2Index: (9, seen))
        #expect(try revision.bump { 6 } == billions * 1_000_000_000)
    }

    /// Restores a database with an environment file, which names a YAML file.
    private func restore(keys: Int, _ flags: String...) async throws -> Int32 {
        let source = "\(place.root)/\(keys).db"
        try place.makeDatabase(source, keys: keys)
        let yaml = "data-dir: \(directory.root)\nwal-dir: \(directory.wal)\nlog-level: wrong\n"
        try place.files.write(Array(yaml.utf8), to: "\(place.root)/etcd.yml")
        try place.files.write(
            Array("ETCD_CONFIG_FILE=\(place.root)/etcd.yml".utf8), to: "\(place.root)/conf")
        return await RecoveryTools.run(
            program: "etcd-swift",
            arguments: [
                "snapshot", "restore", source, "--skip-hash-check", "--config-file",
                "\(place.root)/conf",
            ] + flags)
    }

    private func entries() throws -> [[String]] {
        try [directory.root, directory.wal].map(place.files.list)
    }

    @Test("Data is moved aside only on request, and stays usable")
    func moveAside() async throws {
        #expect(try await restore(keys: 1, "--dry-run") == 0)
        #expect(try place.files.info("\(place.root)/new") == nil)
        try place.files.createDirectory("\(directory.wal)/lost+found", permissions: 0o700)
        #expect(try await restore(keys: 2) == 0)
        let before = try entries()
        #expect(try await restore(keys: 3) == 1)
        #expect(
            try await restore(keys: 4, "--move-aside", "--data-dir", "\(place.root)/other") == 0)
        #expect(try entries() == before)

        #expect(symlink("\(place.root)/1.db", RestoreTarget(directory).download) == 0)
        #expect(try await restore(keys: 5, "--move-aside") == 0)
        #expect(try SnapshotStatus(of: "\(place.root)/1.db").totalKeys == 1, "no link is followed")
        let aside = try entries()[0][0]
        let old = DataDirectory(
            root: "\(directory.root)/\(aside)", walDirectory: "\(directory.wal)/\(aside)")
        for (data, keys) in [(old, 2), (directory, 5)] {
            #expect(try BackupContent(of: data.database).v3Keys == Int64(keys))
            #expect(try DataDirectoryInspection(data).canStart)
        }
    }

    @Test("The report does not count the record that raises the revision")
    func content() async throws {
        #expect(try await restore(keys: 2, "--bump-revision", "100", "--mark-compacted") == 0)
        let content = try BackupContent(of: directory.database)
        #expect(content.v3Keys == 2 && content.revision == 103)
    }

    @Test("Different files of one state give one cluster ID, and other states or revisions do not")
    func clusterIDs() throws {
        let cluster = ConfiguredCluster(name: "1", peerURLs: url("1"), configuredList: list("12"))
        let restores: [(index: UInt64, bump: UInt64)] = [(5, 1), (5, 1), (6, 1), (5, 2)]
        let ids = try restores.enumerated().map { number, restore in
            let path = "\(place.root)/\(number).db"
            // Each commit changes the pages of the file.
            for _ in 0...number { try place.makeDatabase(path, keys: 1, applied: restore.index) }
            let backup = try DatabaseFile.open(path)
            defer { backup.close() }
            return try cluster.resolve(for: backup, bump: restore.bump).id
        }
        #expect(ids[0] == ids[1] && Set(ids).count == 3)
    }

    @Test("A restore that fails after it has moved the data puts it back")
    func lateFailure() async throws {
        #expect(try await restore(keys: 1) == 0)
        let before = try entries()
        #expect(
            try await restore(
                keys: 2, "--move-aside", "--bump-revision", "\(Int64.max)", "--mark-compacted") == 1
        )
        #expect(try entries() == before)
        #expect(try BackupContent(of: directory.database).v3Keys == 1)
    }

    @Test(
        "The lock of a running member or of etcd stops a restore",
        arguments: ["/member/snap/db", "/../../wal/0000000000000000-0000000000000000.wal"])
    func running(locked: String) async throws {
        #expect(try await restore(keys: 1) == 0)
        let file = try place.files.open(directory.root + locked, .readWrite, permissions: 0o600)
        defer { file.close() }
        try file.lock(locked.hasSuffix(".wal") ? .fcntl : .flock)
        #expect(try await restore(keys: 2, "--move-aside") == 1)
        #expect(try entries()[0] == ["member"])
    }

    @Test(
        "A member without open files stops a restore, and the flock of a script does not",
        arguments: [0o700, 0o755] as [UInt32])
    func lockedDirectory(mode: UInt32) async throws {
        #expect(try await restore(keys: 1) == 0)
        #expect(chmod(directory.root, mode) == 0)
        let script = try place.files.open(directory.root, .read, permissions: 0o600)
        defer { script.close() }
        try script.lock(.flock)
        do {
            let member = try DirectoryLock(directory.root)
            defer { withExtendedLifetime(member) {} }
            #expect(try await restore(keys: 2, "--move-aside") == 1)
        }
        #expect(try entries()[0] == ["member"])
        #expect(try await restore(keys: 3, "--move-aside") == 0)
    }
}
