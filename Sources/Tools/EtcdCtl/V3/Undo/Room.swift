//  Estimates whether writes fit into the space quota. If they exceed it, the NOSPACE alarm stops
//  all writes of the cluster.

import EtcdClient
import EtcdCommandLine
import EtcdHTTPClient
import EtcdProto
import NIOCore
import RuntimeCore

/// The used and the free space in the databases of a cluster's members, in bytes.
struct Room: Sendable {
    struct Member: Sendable {
        let id: UInt64
        let endpoint: String
        /// The bytes that count against the quota: the pages in use, or the whole file if the
        /// member runs etcd.
        let used: Int
        /// The quota in bytes; 0 or negative if there is none.
        let quota: Int
        var runsEtcd = true
        let revision: Int
        /// The revision of the last compaction, if it is known.
        var compacted = 0

        var free: Int { max(0, quota - used) }
    }

    /// The timeout of each request. It is short, so that a member that is down does not delay the
    /// command.
    private static let timeout = TimeAmount.seconds(2)
    private static let pageBytes = 4_096
    /// The bytes of a page that hold records. bbolt fills pages to 90 % when it appends new
    /// revisions.
    private static let filledBytes = 3_686
    /// The bytes that a record needs besides its key and value.
    private static let recordOverhead = 64

    private(set) var members: [Member] = []
    /// The names of the members whose quota could not be read.
    private(set) var unknown: [String] = []
    private(set) var alarms: Set<AlarmType> = []

    /// Returns an estimate of the bytes that a key and its value take in the database.
    static func size(of key: Bytes, _ value: Bytes) -> Int {
        let record = key.count + value.count + recordOverhead
        // A leaf has at least two records, in whole pages.
        let records = max(2, filledBytes / record)
        return (records * record + pageBytes - 1) / pageBytes * pageBytes / records
    }

    /// Reads the sizes from the configured endpoints, and from the advertised client URLs of all
    /// members.
    init(_ context: CommandContext) async {
        let client = context.settings.client
        let list = try? await context.cluster.call(
            MemberListRequest(), until: .now() + Self.timeout)
        let listed = (list?.members ?? []).filter { $0.id != 0 && !$0.clientURLs.isEmpty }
        let urls = listed.compactMap { $0.clientURLs.first(where: client.permits) }
        if let pages = try? ClientPages(client, timeout: Self.timeout) {
            members = await withTaskGroup(of: Member?.self) { group in
                for endpoint in Set((client.endpoints + urls).map(client.origin)) {
                    group.addTask { await Self.member(at: endpoint, pages) }
                }
                return await group.reduce(into: []) { if let member = $1 { $0.append(member) } }
            }
            pages.close()
        }
        // The port may serve only gRPC.
        if members.isEmpty,
            let status = try? await context.cluster.call(
                StatusRequest(), until: .now() + Self.timeout),
            status.dbSizeQuota != 0
        {
            members.append(
                Member(
                    id: status.header?.memberID ?? 0, endpoint: "a member",
                    used: Int(status.dbSize),
                    quota: Int(status.dbSizeQuota), revision: Int(status.header?.revision ?? 0)))
        }
        let raised = try? await context.cluster.call(AlarmRequest(), until: .now() + Self.timeout)
        alarms = Set(raised?.alarms.map(\.alarm) ?? [])
        unknown = listed.filter { each in !members.contains { $0.id == each.id } }.map(\.name)
        if members.isEmpty, unknown.isEmpty { unknown = ["the members"] }
    }

    /// The client commands that free the space of old revisions; empty if there is nothing to free.
    var remedies: [String] {
        let revision = members.map(\.revision).max() ?? 0
        var commands: [String] = []
        if revision > members.map(\.compacted).max() ?? 0 {
            commands.append("compaction --physical \(revision)")
        }
        if members.contains(where: \.runsEtcd) { commands.append("defrag --cluster") }
        // `alarm disarm` clears all alarms, so it is not suggested while CORRUPT is raised.
        if alarms == [.nospace] { commands.append("alarm disarm") }
        return commands
    }

    /// Reads a member's sizes from its metrics. Unlike the Status call, they need no permission,
    /// and include the quota before etcd 3.6, too.
    private static func member(at endpoint: String, _ pages: ClientPages) async -> Member? {
        guard let page = await pages.get("/metrics", at: endpoint) else { return nil }
        let lines = String(buffer: page.body).split(separator: "\n")
        func rest(after start: String) -> Substring? {
            lines.first { $0.hasPrefix(start) }?.dropFirst(start.count)
        }
        func value(_ name: String) -> Int? {
            rest(after: name + " ").flatMap { Double($0) }.flatMap { Int(exactly: $0) }
        }
        let runsEtcd = rest(after: "etcd_swift_version") == nil
        // A proxy has some of these metrics, but no member ID.
        guard let label = rest(after: "etcd_server_id{server_id=\""),
            let id = UInt64(label.prefix { $0 != "\"" }, radix: 16),
            let quota = value("etcd_server_quota_backend_bytes"),
            let used = value("etcd_mvcc_db_total_size_in_\(runsEtcd ? "" : "use_in_")bytes")
        else { return nil }
        return Member(
            id: id, endpoint: endpoint, used: max(0, used), quota: max(0, quota),
            runsEtcd: runsEtcd,
            revision: value("etcd_debugging_mvcc_current_revision") ?? 0,
            compacted: value("etcd_debugging_mvcc_compact_revision") ?? 0)
    }
}
