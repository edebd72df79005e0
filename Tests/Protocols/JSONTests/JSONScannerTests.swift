//  The ends of JSON values in a stream, and the errors of invalid ones.

import JSON
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct JSONScannerTests {
    /// The values, then the error if there is one.
    private func scan(_ text: String) -> [String] {
        var scanner = JSONScanner()
        var found: [String] = []
        var current: [UInt8] = []
        func take() { found.append(String(decoding: current, as: UTF8.self)) }
        do throws(JSONFlaw) {
            for byte in text.utf8 {
                let step = try scanner.feed(byte)
                if step == .endedBefore {
                    take()
                    current = []
                    if try scanner.feed(byte) == .ended { return found + ["ended at once"] }
                }
                current.append(byte)
                if step == .ended {
                    take()
                    current = []
                }
            }
            if try scanner.feedEnd() { take() }
        } catch {
            found.append("! " + error.reason)
        }
        return found
    }

    @Test(
        "finds consecutive values",
        arguments: [
            ("{}", ["{}"]), ("{}{\"a\":[1,{}]}", ["{}", "{\"a\":[1,{}]}"]),
            ("\"}\\\"\"{}", ["\"}\\\"\"", "{}"]), ("12{}", ["12", "{}"]), ("-0.5e+7", ["-0.5e+7"]),
            ("true", ["true"]), ("[-1,0,null,false]", ["[-1,0,null,false]"]), ("", []),
            (" \n\t\r", []), ("{\"a\" : \"\\u00aF\\n\" }", ["{\"a\" : \"\\u00aF\\n\" }"]),
        ])
    func findsValues(text: String, values: [String]) {
        #expect(scan(text) == values)
    }

    @Test(
        "rejects invalid text with the reason",
        arguments: [
            ("xyz", "not a value"), ("{\"a\":", "a value is missing"), ("1e", "digits are missing"),
            ("[1", "',' or ']' is missing"), ("{\"a\":1,}", "a name is missing"),
            ("{\"a\" \"b\"}", "':' is missing"), ("{\"a\":1 \"x\"}", "',' or '}' is missing"),
            ("[1 2]", "',' or ']' is missing"), ("{\"a\":tru }", "unknown word"),
            ("{\"a\":-x}", "not a value"), ("{\"a\":1.x}", "digits are missing"),
            ("{\"a\":1ex}", "digits are missing"), ("{\"a\":\"\\q\"}", "unknown escape"),
            ("{\"a\":\"\\u12x\"}", "four hexadecimal digits are missing"),
            ("{\"a\":\"\u{1}\"}", "a control character in a string"), ("é", "not a value"),
            ("'", "not a value"), ("[01]", "',' or ']' is missing"),
        ])
    func wordsErrors(text: String, message: String) {
        #expect(scan(text) == ["! " + message])
    }

    @Test("limits the depth")
    func boundsDepth() {
        let bottomless = String(repeating: "[", count: 10_001)
        #expect(scan(bottomless) == ["! nested too deeply"])
        let deep = String(repeating: "[", count: 10_000) + String(repeating: "]", count: 10_000)
        #expect(scan(deep) == [deep])
    }
}
