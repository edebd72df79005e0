//  The pull parser, and the trees of values that are built with it.

import JSON
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct JSONReaderTests {
    @Test("a skipped value ends where the next token begins")
    func skipping() throws {
        var reader = JSONReader(Bytes(#"[{"a]":[1,{"}":-2e5}],"b":"\"}"} , 7]"#))
        _ = try reader.next()
        try reader.skipValue()
        guard case .number(let digits) = try reader.next(), case .endArray = try reader.next()
        else {
            Issue.record("the reader has lost its position")
            return
        }
        #expect(digits.text == "7")
        try reader.end()
    }

    @Test(
        "escapes are resolved as in Go",
        arguments: [
            (#""\"\\\/\b\f\n\r\t""#, "\"\\/\u{8}\u{C}\n\r\t"), (#""\\u0041\u0041""#, "\\u0041A"),
            (#""\ud83d\uDE00""#, "😀"), (#""\ud83d\u0041""#, "\u{FFFD}A"),
            (#""\ud83d\ud83d\ude00""#, "\u{FFFD}😀"), (#""\ude00\ud83d""#, "\u{FFFD}\u{FFFD}"),
        ])
    func escapes(text: String, content: String) throws {
        #expect(try JSONValue.parse(Bytes(text)) == .string(Bytes(content)))
    }

    @Test(
        "errors name the reason and the offending byte",
        arguments: [
            ("", "0: a value is missing"), ("[1,]", "3: not a value"),
            ("{", "1: a name is missing"), (#"{"a"}"#, "4: ':' is missing"),
            (#"{"a":1]"#, "6: ',' or '}' is missing"), ("[1", "2: ',' or ']' is missing"),
            ("[01]", "2: a number may not start with 0"), ("1.e", "2: digits are missing"),
            ("nil", "1: unknown word"), (#""a"#, "2: a string does not end"),
            (#""\x""#, "2: unknown escape"), ("1 2", "2: text after the value"),
        ])
    func errors(text: String, message: String) {
        let error = #expect(throws: JSONError.self) { try JSONValue.parse(Bytes(text)) }
        #expect(error?.description == "bad JSON at byte \(message)")
    }

    @Test("a tree has at most 200 levels")
    func depth() throws {
        func nested(_ count: Int, _ inner: String) -> Bytes {
            Bytes(
                String(repeating: "[", count: count) + inner + String(repeating: "]", count: count))
        }
        _ = try JSONValue.parse(nested(200, ""))
        _ = try JSONValue.parse(nested(199, "1"))
        for text in [nested(200, "1"), nested(201, ""), nested(100_000, "")] {
            let error = #expect(throws: JSONError.self) { try JSONValue.parse(text) }
            #expect(error?.kind.reason == "nested too deeply")
        }
    }
}
