//  Arguments and output with arbitrary bytes.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct ArgumentTests {
    @Test(
        "Text holds any bytes",
        arguments: [
            [], Array("key/ü€😀".utf8), [0xFF], [0x61, 0xC3], [0xE2, 0x82, 0x61],
            // A character that stands for a byte, as bytes.
            Array("a\u{10FEFF}b\u{10FE00}".utf8), Array(UInt8.min...UInt8.max),
        ] as [[UInt8]])
    func bytes(_ bytes: [UInt8]) {
        #expect(ExactText.bytes(ExactText.text(bytes)).array == bytes)
    }

    @Test("Valid text stays as it is")
    func text() { #expect(ExactText.text(Array("key/ü".utf8)) == "key/ü") }

    @Test(
        "Strings are quoted as in Go",
        arguments: [
            (Array("a\"b\\c".utf8), #""a\"b\\c""#), ([0, 7, 9, 10, 0x7F], #""\x00\a\t\n\x7f""#),
            ([0xFF, 0xC3, 0x61], #""\xff\xc3a""#), (Array("ü😀".utf8), "\"ü😀\""),
            (Array("\u{200B}\u{E000}\u{A0}".utf8), #""\u200b\ue000\u00a0""#),
            ([0xC0, 0x80, 0xED, 0xA0, 0x80, 0xE2, 0x82], #""\xc0\x80\xed\xa0\x80\xe2\x82""#),
            (Array("\u{F0000}".utf8), #""\U000f0000""#),
        ] as [([UInt8], String)])
    func quoting(_ bytes: [UInt8], _ quoted: String) {
        let text: OutputText = "\(quoted: Bytes(bytes))"
        #expect(String(decoding: text.bytes, as: UTF8.self) == quoted)
        var rest = text.bytes[...]
        #expect(GoString.unquote(&rest)?.array == bytes)
        #expect(rest.isEmpty)
    }

    @Test(
        "Invalid quoted strings are rejected",
        arguments: ["", "a", "\"a", #""\q""#, #""\x1""#, #""\400""#, #""\ud800""#, "`a", "\"\n\""])
    func invalidStrings(_ text: String) {
        var rest = Array(text.utf8)[...]
        #expect(GoString.unquote(&rest) == nil)
    }

    @Test("Numbers have the errors of Go")
    func numbers() throws {
        #expect(try NumberError.signed("-7f", radix: 16) == -127)
        #expect(
            #expect(throws: NumberError.self) { try NumberError.unsigned("-1") }?.description
                == "strconv.ParseUint: parsing \"-1\": invalid syntax")
        #expect(
            #expect(throws: NumberError.self) { try NumberError.signed("99999999999999999999") }?
                .description
                == "strconv.ParseInt: parsing \"99999999999999999999\": value out of range")
    }
}
