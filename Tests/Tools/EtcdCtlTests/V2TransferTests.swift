//  The parts of `export --v2` and `import --v2` that need no cluster.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("Export and import of v2 keys", .oneAtATime)
struct V2TransferTests {
    private func keys(_ names: String...) -> KeySet {
        let pairs = names.map { KeyValue(key: Bytes($0), value: Bytes($0 == "/d/" ? "" : "v")) }
        return KeySet(pairs: Dictionary(uniqueKeysWithValues: pairs.map { ($0.key, $0) }))
    }

    @Test("lists the directories without permanent keys, even if a sibling has such a name")
    func emptyDirectories() throws {
        var found = keys("/a/", "/a-b", "/a0", "/b/", "/b/c/", "/b/c/x", "/b/d")
        found.pairs[Bytes("/b/c/x")]?.lease = 1
        let file = try KeyFile(V2Transfer.file(of: found, isLossy: false).file.bytes, name: "file")
        #expect(file.directories.map(\.text) == ["/a/", "/b/c/"])
        #expect(file.keys.pairs.keys.sorted().map(\.text) == ["/a-b", "/a0", "/b/c/x", "/b/d"])
    }

    @Test("no key of a file takes the place of another one")
    func names() {
        let file = KeyFile(
            keys: keys("/", "/a", "/a/b", "/c/", "/d/", "/e/../x", "/f", "/g//h", "f", "i/j"))
        let (wanted, omissions) = V2Transfer.nodes(of: file)
        #expect(wanted.pairs.keys.sorted().map(\.text) == ["/a/b", "/d/", "/f", "/i/j"])
        #expect(omissions.map(\.name.text) == ["/", "/c/", "/e/../x", "/g//h", "f", "/a"])
    }

    @Test("only etcd's escape of a replaced byte is marked")
    func replacements() {
        func marked(_ json: String) -> [UInt8]? { V2UndoKeys.markingReplacements(in: Bytes(json)) }
        #expect(marked(#"\\ufffd \n \u003c \#u{FFFD}"#) == nil)
        #expect(marked(#"a\\\ufffdb"#) == Array(#"a\\"#.utf8) + [0xFF, 0x62])
    }
}
