//  The input of `txn`, and the lines of `watch -i`.

import EtcdProto
import EtcdToolSupport
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct TxnSyntaxTests {
    @Test(
        "Conditions",
        arguments: [
            (
                "mod(\"key1\") > \"0\"",
                Compare(
                    result: .greater, target: .mod, key: Bytes("key1"),
                    targetUnion: .modRevision(0))
            ),
            (
                "val(\"a b\") != \"x \\\"y\\\"\"",
                Compare(
                    result: .notEqual, target: .value, key: Bytes("a b"),
                    targetUnion: .value(Bytes("x \"y\"")))
            ),
            (
                "create(\"k\") = \"3\"",
                Compare(
                    result: .equal, target: .create, key: Bytes("k"),
                    targetUnion: .createRevision(3))
            ),
            (
                "lease(\"k\") = \"694d77aa9e38260f\"",
                Compare(
                    result: .equal, target: .lease, key: Bytes("k"),
                    targetUnion: .lease(0x694d_77aa_9e38_260f))
            ),
            (
                "ver(\"k\") < \"1\"",
                Compare(
                    result: .less, target: .version, key: Bytes("k"), targetUnion: .version(1))
            ),
        ])
    func conditions(_ line: String, _ compare: Compare) throws {
        #expect(try TxnSyntax.compare(Array(line.utf8)) == compare)
    }

    @Test(
        "Invalid conditions",
        arguments: [
            ("nonsense", "malformed comparison: nonsense"),
            (
                "mod(\"k\") >",
                "malformed comparison: mod(\"k\") >; got mod(\"k\") > \"\""
            ),
            (
                "size(\"k\") = \"1\"",
                "malformed comparison: size(\"k\") = \"1\" (unknown target size)"
            ),
            ("mod(\"k\") = \"x\"", "invalid txn compare request: mod(\"k\") = \"x\""),
        ])
    func invalidConditions(_ line: String, _ message: String) {
        #expect(throws: ToolError(message, exitCode: 3)) {
            try TxnSyntax.compare(Array(line.utf8))
        }
    }

    @Test("Operations have the flags of their commands")
    func operations() async throws {
        let put = try await TxnSyntax.operation(Array("put k 'a value' --lease 1f".utf8))
        #expect(
            put.request == .put(PutRequest(key: Bytes("k"), value: Bytes("a value"), lease: 31)))
        let get = try await TxnSyntax.operation(Array("get --prefix \"k\\x2f\"".utf8))
        #expect(get.request == .range(RangeRequest(key: Bytes("k/"), rangeEnd: Bytes("k0"))))
        let delete = try await TxnSyntax.operation(Array("del k --prev-kv".utf8))
        #expect(delete.request == .deleteRange(DeleteRangeRequest(key: Bytes("k"), prevKV: true)))
        await #expect(throws: ToolError("invalid txn request: put k --nosuch", exitCode: 3)) {
            try await TxnSyntax.operation(Array("put k --nosuch".utf8))
        }
    }

    @Test(
        "Words may be quoted",
        arguments: [
            ("watch  a\tb", ["watch", "a", "b"]), (#""a \"b\"" 'c d'"#, ["a \"b\"", "c d"]),
            ("a\"b c\"", ["a\"b", "c\""]), ("'open a", ["open", "a"]), ("", []),
        ])
    func words(_ line: String, _ words: [String]) throws {
        #expect(try TxnSyntax.words(Array(line.utf8)) == words)
    }
}
