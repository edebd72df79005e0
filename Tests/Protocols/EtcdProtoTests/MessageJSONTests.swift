//  The JSON form of messages in etcd's gateway (Protocol/grpc-v3.md 13).

import EtcdProto
import JSON
import Protobuf
import RuntimeCore
import TestSupport
import Testing

private func json<M: ProtobufMessage>(_ message: M) -> String {
    var output: [UInt8] = []
    message.writeJSON(into: &output)
    return Bytes(output).text
}

private func read<M: ProtobufMessage>(_ text: String) throws -> M {
    try M.read(try JSONValue.parse(Bytes(text)), .etcd35)
}

private func problem<M: ProtobufMessage>(_ type: M.Type, _ text: String) -> String? {
    #expect(throws: ProtobufJSONError.self) { try read(text) as M }?.description
}

private let base64 = " must be a string in standard base64 with padding"
private let results = " must be one of EQUAL, GREATER, LESS, NOT_EQUAL"

@Suite("JSON form of messages", .oneAtATime)
struct MessageJSONTests {
    @Test("every message survives a round trip through JSON")
    func roundTrips() throws {
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            var random = RandomSource(seed: 21)
            for _ in 0..<40 {
                let message = type.random(&random)
                var output: [UInt8] = []
                message.writeJSON(into: &output)
                let value = try JSONValue.parse(Bytes(output))
                #expect(try M.read(value, .etcd35) == message, "\(type)")
            }
        }
    }

    @Test("a response has proto names, 64-bit numbers as strings, and no default values")
    func writing() {
        let header = ResponseHeader(
            clusterID: 14_841_639_068_965_178_418, memberID: 10_276_657_743_932_975_437,
            revision: 5, raftTerm: 2)
        let headerText =
            #"{"cluster_id":"14841639068965178418","member_id":"10276657743932975437","#
            + #""revision":"5","raft_term":"2"}"#
        let keyValue = KeyValue(
            key: Bytes("foo"), createRevision: 2, modRevision: 5, version: 4, value: Bytes("bar1"))
        let response = RangeResponse(header: header, kvs: [keyValue], count: 1)
        #expect(
            json(response)
                == #"{"header":"# + headerText
                + #","kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"5","#
                + #""version":"4","value":"YmFyMQ=="}],"count":"1"}"#)
        #expect(json(RangeResponse()) == "{}")
        #expect(json(HashKVResponse(hash: 4_294_967_295)) == #"{"hash":4294967295}"#)
        #expect(
            json(AlarmResponse(alarms: [AlarmMember(memberID: 1, alarm: .nospace)]))
                == #"{"alarms":[{"memberID":"1","alarm":"NOSPACE"}]}"#)
        #expect(
            json(
                LeaseTimeToLiveResponse(id: 7, ttl: -1, grantedTTL: 10, keys: [Bytes("a"), .empty]))
                == #"{"ID":"7","TTL":"-1","grantedTTL":"10","keys":["YQ==",""]}"#)
        #expect(
            json(
                ClusterMember(
                    id: 1, name: "<b>", peerURLs: ["http://h"], clientURLs: [], isLearner: true))
                == ##"{"ID":"1","name":"\u003cb\u003e","peerURLs":["http://h"],"isLearner":true}"##
        )
    }

    @Test("fields with presence are written even if they are zero: oneofs and empty messages")
    func presence() {
        #expect(json(Compare(targetUnion: .version(0))) == #"{"version":"0"}"#)
        #expect(json(RequestOp(request: .range(RangeRequest()))) == #"{"request_range":{}}"#)
        #expect(json(PutResponse(header: ResponseHeader())) == #"{"header":{}}"#)
        #expect(json(WatchResponse(events: [Event()])) == #"{"events":[{}]}"#)
    }

    @Test("an enum number without a name is written as a number")
    func unknownNumber() {
        #expect(json(AlarmRequest(action: .init(rawValue: 9))) == #"{"action":9}"#)
        #expect(
            json(WatchCreateRequest(filters: [.noput, .init(rawValue: 7)]))
                == #"{"filters":["NOPUT",7]}"#)
    }

    @Test(
        "a request is decoded from every form that the gateway accepts",
        arguments: [
            #"{"key":"YQ==","range_end":"Yg==","limit":"5","sort_order":"DESCEND"}"#,
            #"{"key":"YQ==","rangeEnd":"Yg==","limit":5,"sortOrder":2}"#,
            #"{"key":"YQ==","range_end":"eA==","rangeEnd":"Yg==","limit":5,"sort_order":2}"#,
            #"{"key":"eA==","key":"YQ==","range_end":"Yg==","limit":5,"sortOrder":2,"x":[{}]}"#,
            """
             { "sort_order" : "DESCEND" , "limit":5, "revision":null, "serializable":false,
               "range_end":"Yg==" , "key":"YQ=\\n=" } 
            """,
        ])
    func reading(_ text: String) throws {
        let expected = RangeRequest(
            key: Bytes("a"), rangeEnd: Bytes("b"), limit: 5, sortOrder: .descend)
        #expect(try read(text) == expected)
    }

    @Test("field names are those of the proto file or in lowerCamelCase")
    func names() throws {
        let grant = LeaseGrantRequest(ttl: 5, id: 9)
        #expect(try read(#"{"TTL":5,"ID":"9"}"#) == grant)
        #expect(try read(#"{"ttl":5,"id":"9"}"#) == LeaseGrantRequest())
        let checkpoint = LeaseCheckpoint(id: 1, remainingTTL: 3)
        #expect(try read(#"{"ID":1,"remainingTTL":3}"#) == checkpoint)
        #expect(try read(#"{"ID":1,"remaining_TTL":3}"#) == checkpoint)
        #expect(try read(#"{"ID":1,"remainingTtl":3}"#) == LeaseCheckpoint(id: 1))
        #expect(
            try read(#"{"peerURLs":["a"],"isLearner":true}"#)
                == MemberAddRequest(peerURLs: ["a"], isLearner: true))
        #expect(
            try read(#"{"header":{"clusterId":"3"}}"#)
                == PutResponse(header: ResponseHeader(clusterID: 3)))
        #expect(try read(#"{"cluster_id_":"3","clusterid":4,"clusterI":1}"#) == ResponseHeader())
    }

    @Test("a nested transaction is decoded")
    func transaction() throws {
        let text = """
            {"compare":[{"result":"GREATER","target":"CREATE","key":"YQ==","createRevision":"0"}],
             "success":[{"requestPut":{"key":"YQ==","value":"+/8="}},
                        {"request_txn":{"failure":[{"request_delete_range":{"key":"Yg=="}}]}}],
             "failure":null}
            """
        let nested = TxnRequest(
            failure: [RequestOp(request: .deleteRange(DeleteRangeRequest(key: Bytes("b"))))])
        let expected = TxnRequest(
            compare: [
                Compare(
                    result: .greater, target: .create, key: Bytes("a"),
                    targetUnion: .createRevision(0))
            ],
            success: [
                RequestOp(
                    request: .put(PutRequest(key: Bytes("a"), value: Bytes([0xFB, 0xFF])))),
                RequestOp(request: .txn(nested)),
            ])
        #expect(try read(text) == expected)
    }

    @Test("null is the default value of the document, messages and list elements")
    func nulls() throws {
        #expect(try read("null") == PutRequest())
        #expect(try read(#"{"header":null}"#) == PutResponse())
        #expect(
            try read(#"{"keys":["YQ==",null]}"#)
                == LeaseTimeToLiveResponse(keys: [Bytes("a"), .empty]))
        #expect(
            try read(#"{"filters":[null,"NODELETE",0]}"#)
                == WatchCreateRequest(filters: [.noput, .nodelete, .noput]))
        #expect(try read(#"{"success":[null]}"#) == TxnRequest(success: [RequestOp()]))
    }

    @Test(
        "numbers must be integers in the range of their type",
        arguments: [
            ("9223372036854775807", Int64.max), ("\"-9223372036854775808\"", Int64.min),
            ("0", 0), ("-0", 0), ("\"12\"", 12),
        ])
    func numbers(_ text: String, _ value: Int64) throws {
        #expect(try read(#"{"limit":\#(text)}"#) == RangeRequest(limit: value))
    }

    /// The gateway of etcd 3.5.1 rejects the same requests.
    @Test(
        "an error names the field and what it must be",
        arguments: [
            (#"{"compare":{}}"#, "compare must be an array"),
            (#"{"compare":[5]}"#, "compare[0] must be an object"),
            (#"{"success":[{},{"request_put":{"key":5}}]}"#, "success[1].request_put.key" + base64),
            (#"{"compare":[{"key":["a"]}]}"#, "compare[0].key" + base64),
            (#"{"compare":[{"key":["1"]}]}"#, "compare[0].key" + base64),
            (#"{"compare":[{"key":[256]}]}"#, "compare[0].key" + base64),
            (#"{"compare":[{"key":"Y"}]}"#, "compare[0].key" + base64),
            (#"{"compare":[{"result":"equal"}]}"#, "compare[0].result" + results),
            (#"{"compare":[{"result":[]}]}"#, "compare[0].result" + results),
            (#"{"compare":[{"result":99999999999}]}"#, "compare[0].result" + results),
            (
                #"{"success":[{"request_range":{"serializable":"true"}}]}"#,
                "success[0].request_range.serializable must be true or false"
            ),
        ] as [(String, String)])
    func rejected(_ text: String, _ message: String) {
        #expect(problem(TxnRequest.self, text) == "the field " + message)
    }

    @Test(arguments: [
        "1.5", "1.0", #""1e3""#, #""9223372036854775808""#, "true", #""{}""#, #""""#, #""+5""#,
        #""05""#,
    ])
    func rejectsNumber(_ text: String) {
        #expect(
            problem(RangeRequest.self, #"{"limit":\#(text)}"#)
                == "the field limit must be an integer from \(Int64.min) to \(Int64.max)")
    }

    @Test("unsigned numbers cannot be negative, and text must be a string")
    func otherScalars() throws {
        #expect(problem(TxnRequest.self, "[]") == "the request must be an object")
        #expect(
            problem(MemberRemoveRequest.self, #"{"ID":-1}"#)
                == "the field ID must be an integer from 0 to 18446744073709551615")
        #expect(
            problem(HashResponse.self, #"{"hash":4294967296}"#)
                == "the field hash must be an integer from 0 to 4294967295")
        #expect(
            problem(AuthRoleAddRequest.self, #"{"name":5}"#) == "the field name must be a string")
        #expect(try read(#"{"name":"\u0041é"}"#) == AuthRoleAddRequest(name: "Aé"))
    }

    @Test(
        "numbers can be strings, and bytes can be arrays",
        arguments: [
            (#"{"limit":" 5 "}"#, RangeRequest(limit: 5)), (#"{"limit":"null"}"#, RangeRequest()),
            (#"{"key":[97,null,255]}"#, RangeRequest(key: [97, 0, 255])),
            (#"{"key":"Zg=\n="}"#, RangeRequest(key: Bytes("f"))),
        ])
    func lenient(_ text: String, _ request: RangeRequest) throws {
        #expect(try read(text) == request)
    }

    @Test(
        "base64 needs the standard alphabet and its padding",
        arguments: ["Zg==", "Zm9v", "+/8=", "", "Zg\n==\r\n"].map { ($0, true) }
            + [
                "Zg", "Zg=", "Zm8", "Zm9vYg", "Zm9vYg=", "-_8=", "Z", "Zg==Zg==", "Zg=a",
                "Zg==x", "Zm9v!", "Zm9v=", "Zm9vZ===", "====", "Zm9v Zm9v", "Zg==\n!", "Z=",
                "Zm8==",
            ].map { ($0, false) })
    func standardBase64(_ text: String, _ isValid: Bool) {
        #expect((ProtobufJSON.readStandardBase64(Bytes(text)) != nil) == isValid)
    }

    @Test("base64 of every length is decoded, and other text rejected")
    func anyBase64() {
        let samples = [
            "": "", "f": "Zg==", "fo": "Zm8=", "foo": "Zm9v", "foob": "Zm9vYg==",
            "fooba": "Zm9vYmE=", "foobar": "Zm9vYmFy",
        ]
        for (plain, coded) in samples {
            var output: [UInt8] = []
            ProtobufJSON.writeBase64(Bytes(plain), into: &output)
            #expect(Bytes(output).text == "\"\(coded)\"")
            #expect(ProtobufJSON.readBase64(Bytes(coded)) == Bytes(plain))
            #expect(ProtobufJSON.readBase64(Bytes(coded.filter { $0 != "=" })) == Bytes(plain))
        }
        #expect(ProtobufJSON.readBase64(Bytes("-_+/")) == Bytes([0xFB, 0xFF, 0xBF]))
        for wrong in [
            "Z", "Zg=", "Zg===", "Zm8==", "=", "====", "Zg==Zg==", "Z g=", "Zm9*", "Zm9vé",
        ] {
            #expect(ProtobufJSON.readBase64(Bytes(wrong)) == nil, "\(wrong)")
        }
    }
}
