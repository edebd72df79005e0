//  Results in the formats of etcd's tools.

import EtcdToolSupport
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct ResultFormatTests {
    private static let result = ToolResult(values: [
        ToolResult.Field(
            json: "hash", fields: "Hash", table: "hash", shown: "af3c97df",
            value: .number(2_939_983_839)),
        ToolResult.Field(
            json: "totalSize", fields: "Size", table: "total size", shown: "20 kB",
            value: .number(20_480)),
        ToolResult.Field(
            json: "version", fields: "Version", table: "version", shown: "3.7.0",
            value: .text("3.7.0")),
    ])

    @Test("Every format has its own layout")
    func forms() throws {
        #expect(try ResultFormat.text(Self.result, "simple") == "af3c97df, 20 kB, 3.7.0\n")
        #expect(
            try ResultFormat.text(Self.result, "json")
                == "{\"hash\":2939983839,\"totalSize\":20480,\"version\":\"3.7.0\"}\n")
        #expect(
            try ResultFormat.text(Self.result, "fields")
                == "\"Hash\" : 2939983839\n\"Size\" : 20480\n\"Version\" : 3.7.0\n")
        #expect(
            try ResultFormat.text(Self.result, "table") == """
                ┌──────────┬────────────┬─────────┐
                │   HASH   │ TOTAL SIZE │ VERSION │
                ├──────────┼────────────┼─────────┤
                │ af3c97df │      20 kB │   3.7.0 │
                └──────────┴────────────┴─────────┘

                """)
    }

    @Test("A format that a command does not support is rejected with code 4")
    func rejection() {
        let error = ToolError("protobuf not supported as output format", exitCode: 4)
        #expect(throws: error) { try ResultFormat.text(Self.result, "protobuf") }
    }
}
