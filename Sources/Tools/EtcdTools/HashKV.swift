//  `hashkv`: computes the hash of the keys in a database file. Members use the same hash to compare
//  their data.

import CommandLineParser
import EtcdBackend
import EtcdMVCC
import EtcdProto
import EtcdToolSupport

enum HashKV {
    /// Returns the hash of the keys' history up to `revision`. Reads the file twice, and does not
    /// change it.
    static func compute(
        _ path: String, revision: Int64, timeout: LockTimeout = .none
    ) throws(ToolError) -> ToolResult {
        let backend = try DatabaseFile.open(path, timeout: timeout)
        defer { backend.close() }
        let response: HashKVResponse
        do throws(MVCCError) {
            let store = try backend.openStore()
            response = try backend.showingProgress("hashing") { () throws(MVCCError) in
                try store.reader.hashKV(at: revision)
            }
        } catch {
            throw ToolError(error)
        }
        func field(_ json: String, _ name: String, _ number: Int64) -> ToolResult.Field {
            ToolResult.Field(
                json: json, fields: name, table: name.lowercased(), shown: "\(number)",
                value: .number(number))
        }
        return ToolResult(values: [
            field("hash", "Hash", Int64(response.hash)),
            field("hashRevision", "Hash revision", response.hashRevision),
            field("compactRevision", "Compact revision", response.compactRevision),
        ])
    }

    static let entry = ToolCommand(
        use: "hashkv FILE",
        short: "Print the hash of the keys and their history in a database file.",
        example: """
              # Hash a stopped member's keys up to revision 1000, to compare it with another member
              etcd-swift hashkv /var/lib/etcd-swift/member/snap/db --rev 1000
            """,
        flags: [
            .text("rev", "Hash up to this revision; the latest by default.", placeholder: "N")
        ])

    static let command = ToolCommand(
        use: "hashkv <filename>", short: "Prints the KV history hash of a given file",
        flags: [.signed("rev", "maximum revision to hash (default: latest revision)")],
        argumentCount: 1,
        body: { invocation in
            try ResultFormat.check(invocation)
            let result = try compute(
                invocation.arguments[0], revision: invocation.signed("rev"),
                timeout: invocation.lockTimeout)
            ToolOutput.write(try ResultFormat.text(result, invocation.text("write-out")))
            return 0
        })
}
