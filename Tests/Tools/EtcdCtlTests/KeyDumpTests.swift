//  The files that `diff` and `import` read.

import EtcdProto
import EtcdToolSupport
import Protobuf
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("Dumps of keys", .oneAtATime)
struct KeyDumpTests {
    private static let export = "{\"revision\":2,\"keys\":[\n{\"key\":\"/a\",\"value\":\"1\"}\n]}\n"

    private func read(_ text: String) throws(ToolError) -> KeyFile {
        try KeyFile(Array(text.utf8), name: "file")
    }

    @Test("any keys survive a v3 response and an export", arguments: 0..<4 as Range<UInt64>)
    func anyKeys(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        func bytes(_ counts: ClosedRange<Int>) -> Bytes {
            Bytes(
                (0..<Int.random(in: counts, using: &random)).map { _ in
                    .random(in: 0...255, using: &random)
                })
        }
        var keys = KeySet()
        for _ in 0..<100 {
            let pair = KeyValue(
                key: bytes(1...9), value: bytes(0...5), lease: Int64(random.next() % 2))
            keys.pairs[pair.key] = pair
        }
        var dump = Array(#"{"header":{},"kvs":["#.utf8)
        for pair in keys.pairs.values {
            dump += #"{"key":"#.utf8
            ProtobufJSON.writeBase64(pair.key, into: &dump)
            if !pair.value.isEmpty {
                dump += #","value":"#.utf8
                ProtobufJSON.writeBase64(pair.value, into: &dump)
            }
            // The gateway writes numbers as strings.
            let lease = pair.lease == 0 ? "0" : seed < 2 ? "7587862091234567890" : "-5"
            dump += (seed % 2 == 0 ? ",\"lease\":\(lease)}," : ",\"lease\":\"\(lease)\"},").utf8
        }
        #expect(try KeyFile(dump.dropLast() + "]}".utf8, name: "file").keys.pairs == keys.pairs)
        var file = KeyFile(keys: keys)
        file.notes = "a \"note\"\n"
        file.selection = KeyArguments(key: bytes(1...3), end: bytes(0...3))
        let copy = try KeyFile(file.bytes, name: "file")
        #expect(copy.keys.pairs == keys.pairs && copy.selection == file.selection)
    }

    @Test("a list of entries, or a filtered response, is not taken for all keys")
    func excerpts() throws {
        let list = #"[{"key":"L2E=","mod_revision":2,"value":"MQ=="}]"#
        for (text, isExcerpt) in [
            (list, true), ("{\"kvs\":\(list),\"count\":2}", true),
            ("{\"kvs\":\(list),\"count\":1}", false),
        ] {
            let file = try read(text)
            #expect(
                file.isExcerpt == isExcerpt && file.keys.pairs[Bytes("/a")]?.value == Bytes("1"))
        }
    }

    @Test("a v2 listing has keys, empty directories, and the TTLs of parents")
    func listing() throws {
        let file = try read(
            #"""
            {"action":"get","node":{"dir":true,"nodes":[
            {"key":"/a","value":"1"},{"key":"/e","dir":true},
            {"key":"/s","dir":true,"ttl":5,"nodes":[{"key":"/s/x","value":""}]}]}}
            """#)
        #expect(file.keys.pairs.mapValues(\.lease) == [Bytes("/a"): 0, Bytes("/s/x"): 1])
        #expect(file.directories.map(\.text) == ["/e/"] && file.isV2Listing)
        #expect(file.selection == KeyArguments(prefix: Bytes("/")) && file.lacksHidden)
    }

    @Test("an export is read among its own messages, and with any line endings")
    func joinedStreams() throws {
        for text in [
            Self.export + "1 exported at revision 2\n",
            "Password: \n1 exported at index 2\n" + Self.export,
        ] {
            for saved in [text, text.replacing("\n", with: "\r\n")] {
                #expect(try read(saved).keys.pairs.keys.map(\.text) == ["/a"])
            }
        }
    }

    @Test(
        "a dump that may not have the real keys is refused with the cause",
        arguments: [
            (#"{"header":{},"keys":[{"key":"L2E=","value":"MQ=="}]}"#, "\"kvs\" again"),
            (#"{"keys":[{"key":"L2E=","mod_revision":2,"value":"MQ=="}]}"#, "\"kvs\" again"),
            (#"{"kvs":[{"key":"L2E=","value":"MQ=="}],"more":true,"count":"9"}"#, "1 of 9"),
            (#"{"kvs":[{"key":"L2E=","version":1}],"count":1}"#, "--keys-only"),
            (#"{"keys":[{"key":"L2E=","value":"MQ=="}]}"#, "paths in base64"),
            (#"{"keys":[{"key":"a","flags":0,"value":"MQ=="}]}"#, "Consul"),
            (#"[{"key":"a","flags":0,"value":"MQ=="}]"#, "Consul"),
            (#"{"selected":{"key":"/a"},"keys":[]}"#, "range_end"),
            (#"{"header":{},"count":3}"#, "without keys"),
            (#"{"kvs":[{"key":"/a","value":"1"}]}"#, "base64 in entry 1"),
            (#"{"kvs":[{"key":"L2E=","value":"MQ=="},{"key":"L2E="}]}"#, "repeats the key /a"),
            (
                #"{"action":"get","node":{"dir":true,"nodes":[{"key":"/d","dir":true}]}}"#,
                "recursive"
            ),
            (#"{"action":"get","node":{"key":"/a","value":"\ufffd"}}"#, "real bytes"),
            (#"{"action":"delete","node":{"key":"/a"}}"#, "not a listing"),
            (#"{"errorCode":100,"message":"Key not found"}"#, "Key not found"),
            (#"{"error":"e","code":7,"message":"permission denied"}"#, "permission denied"),
            (export + export + "1 exported at revision 2\n", "text after"),
            (export + "1 exported at index 2\nError: keys that are not exported\n", "text after"),
        ])
    func refusals(text: String, reason: String) {
        #expect(
            #expect(throws: ToolError.self) { try read(text) }?.message.contains(reason) == true)
    }
}
