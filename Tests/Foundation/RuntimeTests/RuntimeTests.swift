//  Real files, which have the contract of `FileSystem`.

import Glibc
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@Suite("Files", .oneAtATime)
struct FileTests {
    private let directory = TemporaryDirectory()
    private let files = PosixFileSystem()

    @Test("reads beyond the end are short, and truncation and preallocation set the size")
    func content() throws {
        let file = try files.open("\(directory.path)/a", .readWriteCreate, permissions: 0o600)
        try file.write([1, 2, 3], at: 0)
        try file.write([9], at: 5)
        #expect(try file.read(at: 0, count: 100) == [1, 2, 3, 0, 0, 9])
        try file.truncate(to: 2)
        try file.preallocate(to: 4)
        #expect(try file.read(at: 1, count: 10) == [2, 0, 0])
        try file.sync()
        #expect(try files.info(file.path)?.permissions == 0o600)
        file.close()
        file.close()
    }

    @Test("preallocation leaves the existing part of a file alone, however long it is")
    func preallocatesOnlyTheEnd() throws {
        let file = try files.open("\(directory.path)/a", .readWriteCreate, permissions: 0o600)
        try file.truncate(to: 64 << 20)
        try file.preallocate(to: 65 << 20)
        try file.preallocate(to: 1 << 20)
        var status = stat()
        #expect(stat(file.path, &status) == 0)
        #expect(status.st_size == 65 << 20 && status.st_blocks * 512 < 8 << 20)
    }

    @Test("missing files have their own error")
    func failures() throws {
        #expect(throws: FileError.self) {
            try files.open("\(directory.path)/none", .read, permissions: 0)
        }
        #expect(try files.info("\(directory.path)/none") == nil)
        do throws(FileError) {
            _ = try files.list("\(directory.path)/none")
            Issue.record("listed a missing directory")
        } catch {
            #expect(error.kind == .notFound)
            #expect(error.description.contains("No such file"))
        }
    }

    @Test("directories are created with their parents, listed in order, and deleted as trees")
    func directories() throws {
        let deep = "\(directory.path)/x/y"
        try files.createDirectory(deep, permissions: 0o700)
        try files.createDirectory(deep, permissions: 0o700)
        for name in ["b", "a"] {
            try files.replaceAtomically(
                "\(deep)/\(name)", temporary: "\(deep)/tmp", with: [7], permissions: 0o600)
        }
        #expect(try files.list(deep) == ["a", "b"])
        try files.rename("\(deep)/a", to: "\(deep)/b")
        #expect(try files.list(deep) == ["b"])
        try files.removeTree("\(directory.path)/x")
        try files.removeTree("\(directory.path)/x")
        #expect(try files.list(directory.path).isEmpty)
    }

    @Test("the deletion of a tree deletes symbolic links, not their targets")
    func linksInTrees() throws {
        let tree = "\(directory.path)/tree"
        let target = "\(directory.path)/target"
        for path in [tree, target, "\(target)/kept"] {
            try files.createDirectory(path, permissions: 0o700)
        }
        #expect(symlink(target, "\(tree)/link") == 0)
        #expect(symlink("/no/such/file", "\(tree)/dangling") == 0)
        try files.removeTree("\(tree)/link")
        #expect(try files.list(tree) == ["dangling"])
        #expect(symlink(target, "\(tree)/link") == 0)
        try files.removeTree(tree)
        #expect(try files.list(directory.path) == ["target"])
        #expect(try files.list(target) == ["kept"])
    }

    @Test("a file can be locked once until it is closed", arguments: [FileLockKind.flock, .fcntl])
    func locks(kind: FileLockKind) throws {
        let path = "\(directory.path)/lock"
        let first = try files.open(path, .readWriteCreate, permissions: 0o600)
        let second = try files.open(path, .readWrite, permissions: 0o600)
        try first.lock(kind)
        do throws(FileError) {
            try second.lock(kind)
            Issue.record("locked twice")
        } catch {
            #expect(error.kind == .locked)
        }
        first.close()
        try second.lock(kind)
    }
}
