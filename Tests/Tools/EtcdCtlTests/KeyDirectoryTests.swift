//  Keys on their way to a directory and back.

import EtcdProto
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("Directories of keys", .oneAtATime)
struct KeyDirectoryTests {
    private let prefix = Bytes("/p/")
    private let scratch = TemporaryDirectory()
    private var path: String { scratch.path + "/keys" }

    private func keys(_ values: [Bytes: Bytes]) -> KeySet {
        let pairs = values.map { KeyValue(key: prefix + $0, value: $1) }
        return KeySet(pairs: Dictionary(uniqueKeysWithValues: pairs.map { ($0.key, $0) }))
    }

    private func keys(_ names: String...) -> KeySet {
        keys(Dictionary(uniqueKeysWithValues: names.map { (Bytes($0), Bytes("new")) }))
    }

    /// Exports the keys, and returns the error if there is one.
    @discardableResult
    private func export(_ keys: KeySet, past: KeySet = KeySet()) async -> String? {
        let export = DirectoryExport(prefix: prefix, cluster: "c", asks: false) { _ in
            past.pairs.mapValues { [$0.value] }
        }
        do throws(ToolError) { _ = try await export.write(keys, to: path) } catch {
            return error.message
        }
        return nil
    }

    private func read() throws -> [Bytes: KeyValue] {
        try KeyDirectory(path).keys(below: prefix).pairs
    }

    private func write(_ text: String, to name: String) throws {
        let file = "\(scratch.path)/\(name)"
        try PosixFileSystem().createDirectory(parentPath(of: file), permissions: 0o700)
        try PosixFileSystem().replaceAtomically(
            file, temporary: file + ".part", with: Array(text.utf8), permissions: 0o644)
    }

    @Test(
        "any keys come back as they were, or the export names one and changes nothing",
        arguments: 0..<4 as Range<UInt64>)
    func roundTrip(seed: UInt64) async throws {
        var random = RandomSource(seed: seed)
        let usual: [Bytes] =
            ["a", "A", "b", "a.b", "a b", "-rf", "...", ".env", "\\", "%2F", "\n", "é", "e\u{301}"]
            .map { Bytes($0) } + [
                [0xFF], [0xD6, 0xD0], Bytes([UInt8](repeating: 120, count: 255)),
            ]
        let hostile: [Bytes] =
            ["", ".", "..", ".git", ".GIT", "a~", "\0", ".etcd-export-unfinished"].map { Bytes($0) }
            + [Bytes([UInt8](repeating: 120, count: 256))]
        var last = keys("first")
        await export(last)
        var refusals = 0
        for _ in 0..<60 {
            var values: [Bytes: Bytes] = [:]
            for _ in 0..<Int.random(in: 1...8, using: &random) {
                let names = (0..<Int.random(in: 1...4, using: &random)).map { _ in
                    (random.next() % 25 == 0 ? hostile : usual).randomElement(using: &random)!.array
                }
                let value = (0..<random.next() % 4).map { _ in
                    UInt8.random(in: 0...255, using: &random)
                }
                values[Bytes(Array(names.joined(separator: [KeyPath.slash])))] = Bytes(value)
            }
            let wanted = keys(values)
            if let error = await export(wanted, past: last) {
                refusals += 1
                let names = wanted.pairs.keys.map { key -> OutputText in "\(quoted: key): " }
                #expect(names.contains { error.contains(Bytes($0.bytes).text) })
            } else {
                last = wanted
                last.pairs = wanted.pairs.filter { !$0.key.namesV2Directory }
            }
            #expect(try read() == last.pairs)
            let directories = try KeyDirectory(path).list().directories
            #expect(
                Set(directories) == KeyPath.parents(of: last.pairs.keys.map { $0.dropFirst(3) }))
            #expect(try PosixFileSystem().list(scratch.path) == ["keys"])
        }
        #expect(10...50 ~= refusals)
    }

    @Test("links are neither read nor written through")
    func links() async throws {
        try write("secret", to: "outside/file")
        try write("", to: "keys/.gitkeep")
        for (target, key) in [
            ("../outside", "link/file"), ("../outside/file", "link"), ("../new", "link"),
        ] {
            #expect(symlink(target, path + "/link") == 0)
            #expect(await export(keys(key))?.contains("\"link\": a symbolic link") == true)
            #expect(throws: ToolError.self) { try read() }
            // A link may also appear after the listing.
            #expect(throws: ToolError.self) { try KeyDirectory(path).read(Bytes(key)) }
            unlink(path + "/link")
        }
        #expect(link(scratch.path + "/outside/file", path + "/hard") == 0)
        #expect(await export(keys("hard")) == nil)
        #expect(
            try PosixFileSystem().readToEnd(scratch.path + "/outside/file") == Array("secret".utf8))
        #expect(mkfifo(path + "/pipe", 0o600) == 0)
        #expect(throws: ToolError.self) { try read() }
    }

    @Test("the files of tools stay, and an edited file without a key stops the export")
    func foreignFiles() async throws {
        let tools = [".git/config", "d/.gitignore", "d/.a.swp", "a~", ".DS_Store"]
        for name in tools { try write("tool", to: "keys/" + name) }
        let first = keys("a", "d/gone")
        #expect(await export(first) == nil)
        try write("edited", to: "keys/d/gone")
        #expect(await export(keys("b"), past: first)?.contains("\"d/gone\"") == true)
        #expect(try read().keys.sorted() == first.pairs.keys.sorted())
        try write("new", to: "keys/d/gone")
        #expect(await export(keys("b"), past: first) == nil)
        #expect(try read() == keys("b").pairs)
        for name in tools { #expect(try PosixFileSystem().info("\(path)/\(name)")?.size == 4) }
    }

    @Test("new files are private, and changed files keep their permissions")
    func permissions() async throws {
        try write("old", to: "keys/shared")
        chmod(path + "/shared", 0o664)
        #expect(await export(keys("shared", "d/new")) == nil)
        let modes = try ["shared", "d", "d/new"].map {
            try PosixFileSystem().info("\(path)/\($0)")?.permissions
        }
        #expect(modes == [0o664, 0o700, 0o600])
    }

    @Test("a directory is refused after an export that has failed, until one succeeds")
    func unfinishedExport() async throws {
        try write("", to: "keys/b/.gitkeep")
        #expect(await export(keys("a", "b"))?.contains("not empty") == true)
        #expect(
            #expect(throws: ToolError.self) { try read() }?.message.contains("not finished") == true
        )
        #expect(throws: ToolError.self) { try KeyDirectory(path + "/b").keys(below: prefix) }
        unlink(path + "/b/.gitkeep")
        #expect(await export(keys("a", "b")) == nil)
        try write("", to: "keys/inner/.etcd-export-unfinished")
        #expect(throws: ToolError.self) { try read() }
        #expect(await export(keys("a", "b")) == nil)
        #expect(try read() == keys("a", "b").pairs)
    }

    @Test("a prefix does not end within a name")
    func prefixes() throws {
        for text in ["", "/", "/a/", "app.", "app:"] {
            #expect(try KeyPath.prefix(Bytes(text), isV2: false).text == text)
        }
        for text in ["/prod/pay", "/v1", "/支付"] {
            #expect(throws: ToolError.self) { try KeyPath.prefix(Bytes(text), isV2: false) }
        }
        #expect(try KeyPath.prefix(Bytes("a/b"), isV2: true).text == "/a/b/")
        for text in ["/a/..", "/prod//"] {
            #expect(throws: ToolError.self) { try KeyPath.prefix(Bytes(text), isV2: true) }
        }
    }
}
