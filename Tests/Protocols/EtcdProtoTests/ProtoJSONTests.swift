//  The JSON that etcd's gateway accepts since 3.6. etcd 3.7.1 accepts the same.

import EtcdProto
import JSON
import Protobuf
import RuntimeCore
import TestSupport
import Testing

private func read<M: ProtobufMessage>(_ text: String) throws -> M {
    try read(Bytes(text))
}

private func read<M: ProtobufMessage>(_ text: Bytes) throws -> M {
    try M.read(try JSONValue.parse(text), .etcd36)
}

@Suite("JSON form of messages since etcd 3.6", .oneAtATime)
struct ProtoJSONTests {
    @Test("every message survives a round trip through JSON")
    func roundTrips() throws {
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            var random = RandomSource(seed: 22)
            for _ in 0..<20 {
                let message = type.random(&random)
                var output: [UInt8] = []
                message.writeJSON(into: &output)
                #expect(try read(Bytes(output)) == message, "\(type)")
            }
        }
    }

    @Test(
        "a request is decoded from every form that the gateway accepts",
        arguments: [
            #"{"key":"YQ==","range_end":"Yg==","limit":"5","sort_order":"DESCEND"}"#,
            #"{"key":"YQ","rangeEnd":"Yg","limit":5.0,"sortOrder":2}"#,
            #" { "k\u0065y" : "YQ==" , "rangeEnd":"Yg==","limit":"0.5e1","sort_order":20e-1} "#,
            #"{"key":"YQ==\n\n\n\n","range_end":"Yg==","limit":50e-1,"sort_order":2,"x":{}}"#,
            #"{"key":"YQ==","range_end":"Yg==","limit":5,"sort_order":2,"revision":null}"#,
        ])
    func reading(_ text: String) throws {
        let expected = RangeRequest(
            key: Bytes("a"), rangeEnd: Bytes("b"), limit: 5, sortOrder: .descend)
        #expect(try read(text) == expected)
    }

    @Test(
        "bytes are base64 in one alphabet, with padding or without",
        arguments: [
            ("-_8=", [0xFB, 0xFF]), ("-_8", [0xFB, 0xFF]), ("+/8=", [0xFB, 0xFF]), ("Zg", [0x66]),
            ("", []), ("Zg=", nil), ("Z", nil), ("Zg==Zg==", nil), ("Zg=a", nil), ("Zg=\\n=", nil),
            ("Zm9v=", nil), ("Zm9vZ===", nil), ("====", nil), ("Y-+/", nil), ("a b", nil),
        ] as [(String, [UInt8]?)])
    func base64(_ text: String, _ bytes: [UInt8]?) {
        let request: RangeRequest? = try? read(#"{"key":"\#(text)"}"#)
        #expect(request?.key == bytes.map { Bytes($0) })
    }

    @Test(
        "numbers are integers in any notation",
        arguments: [
            ("1.0", 1), ("-0", 0), ("\"1e1\"", 10), ("1.5e1", 15), ("0e400", 0),
            ("1e18", 1_000_000_000_000_000_000), ("-9223372036854775808", Int64.min), ("1e19", nil),
            ("5e-1", nil), ("1e400", nil), ("1e-400", nil), ("1.5e-9223372036854775808", nil),
            ("1.50", nil), ("9223372036854775808", nil), ("\"5 \"", nil), ("\" 5\"", nil),
            ("\"\"", nil), ("\"05\"", nil), ("\"+5\"", nil), (#""\"5\"""#, nil), ("\"null\"", nil),
            ("true", nil),
        ] as [(String, Int64?)])
    func numbers(_ text: String, _ value: Int64?) {
        let request: RangeRequest? = try? read(#"{"limit":\#(text)}"#)
        #expect(request?.limit == value)
    }

    @Test("unknown names of enum values are ignored")
    func unknownNames() throws {
        #expect(try read(#"{"sort_order":"descend","sort_target":"2"}"#) == RangeRequest())
        #expect(
            try read(#"{"filters":["X","NODELETE",0]}"#)
                == WatchCreateRequest(filters: [.nodelete, .noput]))
        #expect(try read(#"{"sort_order":7}"#) == RangeRequest(sortOrder: .init(rawValue: 7)))
    }

    @Test("a null leaves the choice to another field of the oneof")
    func nullChoice() throws {
        let range = RequestOp(request: .range(RangeRequest(key: Bytes("a"))))
        #expect(try read(#"{"requestPut":null,"requestRange":{"key":"YQ=="}}"#) == range)
        #expect(try read(#"{"requestRange":{"key":"YQ=="},"requestPut":null}"#) == range)
    }

    @Test(
        "an error names the field and what is wrong",
        arguments: [
            ("[]", "the request must be an object"), ("-5", "the request must be an object"),
            ("null", "the request must be an object"),
            (#"{"success":{}}"#, "the field success must be an array"),
            (#"{"success":[null]}"#, "the field success[0] must be an object"),
            (
                #"{"success":[{"request_txn":{"success":5}}]}"#,
                "the field success[0].request_txn.success must be an array"
            ),
            (
                #"{"success":[{},{"requestPut":{"key":[97]}}]}"#,
                "the field success[1].request_put.key must be a string in standard base64 with "
                    + "padding"
            ),
            (
                #"{"success":[{"request_delete_range":{"prev_kv":5}}]}"#,
                "the field success[0].request_delete_range.prev_kv must be true or false"
            ),
            (
                #"{"compare":[{"result":3000000000}]}"#,
                "the field compare[0].result must be one of EQUAL, GREATER, LESS, NOT_EQUAL"
            ),
            (
                #"{"success":[{"requestPut":{"key":"YQ=="},"request_put":{}}]}"#,
                "the field success[0].request_put occurs twice"
            ),
            (#"{"success":null,"succ\u0065ss":5}"#, "the field success occurs twice"),
            (
                #"{"compare":[{"key":"YQ==","version":1,"lease":2}]}"#,
                "the field compare[0].lease cannot be combined with version"
            ),
        ] as [(String, String)])
    func rejected(_ text: String, _ message: String) {
        let error = #expect(throws: ProtobufJSONError.self) { try read(text) as TxnRequest }
        #expect(error?.description == message)
    }

    @Test("text must be a string in UTF-8")
    func encoding() {
        let name = Bytes(Array(#"{"name":"a"#.utf8) + [0xFF] + Array(#""}"#.utf8))
        #expect(throws: ProtobufJSONError("must be valid UTF-8").inside(".name")) {
            let _: AuthRoleAddRequest = try read(name)
        }
        #expect(throws: ProtobufJSONError("must be a string").inside(".peerURLs[1]")) {
            let _: MemberAddRequest = try read(#"{"peerURLs":["http://a:1",null]}"#)
        }
    }
}
