//  Whether writes fit into the quota. Beyond it, the alarm NOSPACE ends all writes of the cluster.

import EtcdClient
import EtcdCommandLine
import EtcdHTTPClient
import EtcdProto
import NIOCore
import RuntimeCore

/// The space in the database of one member, in bytes.
struct Room: Sendable {
    /// A member that is down must not delay the command for long.
    private static let timeout = TimeAmount.seconds(2)
    private static let pageBytes = 4_096
    /// bbolt fills a page to 90 % with the records of new revisions.
    private static let filledBytes = 3_686
    /// What a record needs beside its key and value.
    private static let recordOverhead = 64

    let endpoint: String
    /// What counts against the quota: the pages in use, or with etcd the whole file.
    let used: Int
    let quota: Int
    /// Whether a compaction frees space without a defragmentation.
    let shrinks: Bool

    var free: Int { max(0, quota - used) }

    /// Returns by how much the changes may enlarge a database, with a reserve of a tenth. No
    /// quota refuses a deletion.
    static func needed(for changes: [UndoChange]) -> Int {
        let bytes = changes.reduce(0) { sum, change in
            guard let value = change.value else { return sum }
            let record = change.key.count + value.count + recordOverhead
            // A leaf has at least two records, in whole pages.
            let records = max(2, filledBytes / record)
            return sum + (records * record + pageBytes - 1) / pageBytes * pageBytes / records
        }
        return bytes + bytes / 10
    }

    /// Returns the members that tell their quota, and have one.
    static func all(_ context: CommandContext) async -> [Room] {
        let client = context.settings.client
        guard let pages = try? ClientPages(client, timeout: timeout) else { return [] }
        defer { pages.close() }
        let list = try? await context.cluster.call(MemberListRequest(), until: .now() + timeout)
        let listed = (list?.members ?? []).compactMap { $0.clientURLs.first(where: client.permits) }
        let endpoints = Set((client.endpoints + listed).map(client.origin))
        var all = await withTaskGroup(of: Room?.self) { group in
            for endpoint in endpoints { group.addTask { await read(at: endpoint, pages) } }
            return await group.reduce(into: [Room]()) { if let room = $1 { $0.append(room) } }
        }
        // The port may serve only gRPC.
        if all.isEmpty,
            let status = try? await context.cluster.call(StatusRequest(), until: .now() + timeout)
        {
            all.append(
                Room(
                    endpoint: "a member", used: Int(status.dbSize), quota: Int(status.dbSizeQuota),
                    shrinks: false))
        }
        return all.filter { $0.quota > 0 }
    }

    /// Unlike the call Status, the metrics need no permission, and have the quota before etcd 3.6.
    private static func read(at endpoint: String, _ pages: ClientPages) async -> Room? {
        guard let page = await pages.get("/metrics", at: endpoint) else { return nil }
        let lines = String(buffer: page.body).split(separator: "\n")
        func value(_ name: String) -> Int? {
            let text = lines.first { $0.hasPrefix(name + " ") }?.dropFirst(name.count + 1)
            return text.flatMap { Double($0) }.flatMap { Int(exactly: $0) }
        }
        let shrinks = lines.contains { $0.hasPrefix("etcd_swift_version") }
        guard let quota = value("etcd_server_quota_backend_bytes"),
            let used = value("etcd_mvcc_db_total_size_in_\(shrinks ? "use_in_" : "")bytes")
        else { return nil }
        return Room(endpoint: endpoint, used: used, quota: quota, shrinks: shrinks)
    }
}
