//  Backups in the age format, compared with the program `age`.

import EtcdBackupPolicy
import EtcdConfig
import Foundation
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdBackup

/// Two key pairs that `age-keygen` has made for these tests.
enum TestKeys {
    static let publicKeys = [
        "age1tz33s8rfyqqfctjrd240rjfdl3c5u7p22xd27ymh2a44pzmfvg0stjq3p0",
        "age12gzg4ysrmawuy42prtsej0jukgyv88hcup6434hrjxfsw22gzupsrjcrw8",
    ]
    static let secretKeys = [
        "AGE-SECRET-KEY-1SKSCG45ZX8FK4NCRVN3DTQGY0592PD65K0VRFNEYMRGXVRTMF9CQXMDF6R",
        "AGE-SECRET-KEY-1RSWRJ0PZY28K24LGH82T2L2JH7KAX3JLUH33AGJ6E2CMH4TL20ESTRWW33",
    ]

    static func recipients(_ numbers: [Int]) throws -> [AgeKey] {
        try AgeKey.recipients(in: numbers.map { publicKeys[$0] }.joined(separator: ", "))
    }

    static func identity(_ number: Int) throws -> [AgeKey] {
        try AgeKey.identities(in: "# a comment\r\n\r\n\(secretKeys[number])\r\n")
    }
}

@Suite(.oneAtATime) struct EncryptedBackupTests {
    private let place = TemporaryDirectory()
    private let files = PosixFileSystem()
    private var store: BackupDirectory { BackupDirectory(place.path) }

    /// Returns bytes in which no two chunks are equal.
    private func content(_ size: Int) -> [UInt8] {
        let period = Array(0..<UInt8(251))
        var bytes: [UInt8] = []
        while bytes.count < size { bytes += period }
        bytes.removeLast(bytes.count - size)
        return bytes
    }

    private func save(_ database: [UInt8]) async throws -> StoredFile {
        try await store.save(
            BackupImage(
                size: database.count, read: { Array(database[$0..<$0 + $1]) }, check: { [] }),
            as: try #require(BackupName("etcd-20260101T000000Z-1-1-1-1-1.db.age")),
            recipients: TestKeys.recipients([0]))
    }

    private func read(_ file: StoredFile, _ identities: [AgeKey]) async throws -> [UInt8] {
        var database: [UInt8] = []
        try await store.readDatabase(file, identities: identities) { database += $1 }
        return database
    }

    /// Runs `age`, and returns its output.
    private func age(_ arguments: String..., input: [UInt8]) throws -> [UInt8] {
        try files.write(input, to: "\(place.path)/input")
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(filePath: "/usr/bin/age")
        process.arguments = arguments + ["\(place.path)/input"]
        process.standardOutput = output
        try process.run()
        let bytes = Array(output.fileHandleForReading.readDataToEndOfFile())
        process.waitUntilExit()
        #expect(process.terminationStatus == 0)
        return bytes
    }

    @Test(
        "age reads our files, and we read those of age, around the boundaries of chunks",
        .enabled(if: access("/usr/bin/age", X_OK) == 0, "needs the package age"),
        arguments: [0, 1, 65_535, 65_536, 65_537, 131_071, 131_072, 131_073])
    func bothDirections(size: Int) throws {
        let plaintext = content(size)
        let ours = try AgeFile(plaintextBytes: size, recipients: TestKeys.recipients([0, 1]))
        var sealed = ours.head
        try ours.seal(plaintext, at: 0, into: &sealed)
        #expect(sealed.count == ours.size)
        try files.write(Array(TestKeys.secretKeys[size % 2].utf8), to: "\(place.path)/key")
        #expect(try age("-d", "-i", "\(place.path)/key", input: sealed) == plaintext)

        sealed = try age(
            "-r", TestKeys.publicKeys[0], "-r", TestKeys.publicKeys[1], input: plaintext)
        let theirs = try AgeFile(
            start: sealed, size: sealed.count, identities: TestKeys.identity(size % 2))
        #expect(try theirs.open(Array(sealed[theirs.head.count...]), at: 0) == plaintext)
    }

    @Test(
        "A database is decrypted unchanged, also around the boundary of a part",
        arguments: [512, BackupTransfer.partBytes - 512, BackupTransfer.partBytes])
    func parts(size: Int) async throws {
        let database = content(size)
        let file = try await save(database)
        #expect(try await Data(read(file, TestKeys.identity(0))) == Data(database))
        for identities in [[], try TestKeys.identity(1)] {
            let error = await #expect(throws: BackupError.self) { try await read(file, identities) }
            #expect(error?.kind == .noKey)
        }
    }

    @Test("With little memory, the parts are small", arguments: [[], [0]], [-512, 0, 512])
    func smallParts(keys: [Int], excess: Int) async throws {
        let memory = MemoryShares(memoryBytes: 128 << 20)
        var limits = StoreLimits()
        limits.fit(into: memory)
        let database = content(2 << 20 + excess)
        let name = "etcd-20260101T000000Z-1-1-1-1-1.db" + (keys.isEmpty ? "" : ".age")
        var (previous, largest) = (0, 0)
        let file = try await BackupDirectory(place.path, limits: limits).save(
            BackupImage(
                size: database.count, read: { Array(database[$0..<$0 + $1]) }, check: { [] }),
            as: try #require(BackupName(name)), recipients: TestKeys.recipients(keys)
        ) { _, bytes in largest = max(largest, bytes - exchange(&previous, with: bytes)) }
        #expect(4 * largest <= memory.backupBytes)
        #expect(try await Data(read(file, TestKeys.identity(0))) == Data(database))
    }

    @Test("Every modification is detected, with and without the key")
    func changes() async throws {
        let name = try await save(content(AgeFile.chunkBytes)).name
        let original = try files.contents(of: "\(place.path)/\(name)")
        // The header and the nonce have 184 bytes, and the last chunk has 48.
        let positions = Array(0...184) + [48, 17, 16, 1].map { original.count - $0 }
        var versions = [original + [0], original + content(512)]
        for position in positions {
            var flipped = original
            flipped[position] ^= 1
            versions += [flipped, Array(original[..<position])]
        }
        let identity = try TestKeys.identity(0)
        for bytes in versions {
            try files.write(bytes, to: "\(place.path)/\(name)")
            let file = StoredFile(name: name, size: bytes.count)
            await #expect(throws: BackupError.self) { try await read(file, identity) }
            let error = await #expect(throws: BackupError.self) { try await store.check(file) }
            #expect(error?.kind == .corrupted)
        }
    }
}
