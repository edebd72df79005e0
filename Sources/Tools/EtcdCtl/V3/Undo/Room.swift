//  Estimates whether writes fit into the space quota and the memory. If they exceed either, the
//  NOSPACE alarm stops all writes of the cluster.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import JSON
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
        /// The memory that is left for stored data.
        var freeMemory = Int.max

        var free: Int { max(0, quota - used) }
    }

    /// The timeout of each request. It is short, so that a member that is down does not delay the
    /// command.
    private static let timeout = TimeAmount.seconds(2)
    /// The usual page size. Members do not report theirs, and with larger pages some records need
    /// twice the estimate. That still fits, because a `portion` is a quarter of the free space.
    private static let pageBytes = 4_096
    /// The bytes of a page that hold records. bbolt fills pages to 90 % when it appends new
    /// revisions.
    private static let filledBytes = 3_686
    /// The bytes that a record needs besides its key and value.
    private static let recordOverhead = 64
    /// The bytes that a member adds for each put when it checks a transaction against the quota.
    private static let putOverhead = 256

    private(set) var members: [Member] = []
    /// The names of the members whose quota could not be read.
    private(set) var unknown: [String] = []
    private(set) var alarms: Set<AlarmType> = []
    /// The member that limits the memory: writes go on while a quorum of the voters has room.
    private(set) var decisive: Member?

    /// Returns an estimate of the bytes that records take in the database.
    ///
    /// - Parameter lengths: the bytes of each key with its value, in the order of the writes.
    static func size(ofRecords lengths: [Int]) -> Int {
        // A leaf has at least two records, in whole pages, so the cost of a record depends on its
        // neighbours. The first records may also complete a leaf that exists.
        (0..<4).map { skipped -> Int in
            var total = lengths.prefix(skipped).reduce(0) { $0 + $1 + recordOverhead }
            var leaf = (records: 0, bytes: 0)
            for length in lengths.dropFirst(skipped) {
                let record = length + recordOverhead
                if leaf.records >= 2, leaf.bytes + record > filledBytes {
                    total += roundedToPages(leaf.bytes)
                    leaf = (0, 0)
                }
                leaf = (leaf.records + 1, leaf.bytes + record)
            }
            return total + roundedToPages(leaf.bytes)
        }.max() ?? 0
    }

    private static func roundedToPages(_ bytes: Int) -> Int {
        (bytes + pageBytes - 1) / pageBytes * pageBytes
    }

    /// Returns the free space that the changes need, with a reserve of 10 %. It is 0 if they are
    /// all deletions, because the quota never rejects those.
    static func needed(for changes: some Collection<UndoChange>) -> Int {
        if changes.allSatisfy({ $0.value == nil }) { return 0 }
        return size(ofRecords: changes.map(\.length)) * 11 / 10 + min(
            changes.count, V3UndoKeys.batchCount) * putOverhead
    }

    /// Returns an estimate of the memory that the changes add to the stored data, with a reserve.
    ///
    /// A member holds v2 keys with their values, which it counts as JSON. Of v3 keys, it holds the
    /// names without their common start, and the revisions, which only a compaction frees.
    ///
    /// - Parameter hasNames: whether the history has the keys that the changes create.
    static func memory(for changes: some Collection<UndoChange>, isV2: Bool, hasNames: Bool) -> Int
    {
        if changes.allSatisfy({ $0.value == nil }) { return 0 }
        let shared = KeyPath.commonDirectory(of: changes.map(\.key)).count
        return changes.reduce(0) { sum, change in
            guard isV2 else {
                let isNew = change.present == nil && !hasNames
                return sum + (isNew ? 100 + (change.key.count - shared) * 3 / 2 : 64)
            }
            let sizes = [change.value, change.present?.value].map { value in
                value.map { 256 + 2 * change.key.escapedCount + $0.escapedCount } ?? 0
            }
            return sum + MemoryShares.allocatedBytes(for: sizes[0] - sizes[1])
        }
    }

    /// Returns the first changes, which can be written before the free space must be read again.
    /// They fill about a quarter of it, but never less than a whole transaction. Deletions are
    /// never divided, because a v2 directory is deleted after its content.
    static func portion(of changes: ArraySlice<UndoChange>, free: Int) -> [UndoChange] {
        var budget = max(free / 4, V3UndoKeys.batchBytes + V3UndoKeys.batchCount * recordOverhead)
        var portion: [UndoChange] = []
        for change in changes {
            if budget <= 0, change.value != nil { break }
            portion.append(change)
            budget -= change.length + recordOverhead
        }
        return portion
    }

    /// Reads the sizes from the configured endpoints, and from the advertised client URLs of all
    /// members.
    init(_ keys: any UndoKeys) async {
        let (client, context) = (keys.settings.client, keys.v3)
        let list = try? await context?.cluster.call(
            MemberListRequest(), until: .now() + Self.timeout)
        let listed = (list?.members ?? []).filter { $0.id != 0 && !$0.clientURLs.isEmpty }
        let urls = listed.compactMap { $0.clientURLs.first(where: client.permits) }
        if let pages = try? ClientPages(client, timeout: Self.timeout) {
            let endpoints = Set((client.endpoints + urls).map(client.origin)).sorted()
            members = await concurrently(endpoints) { await Self.member(at: $0, pages) }
                .compactMap(\.self)
            pages.close()
        }
        // The port may serve only gRPC.
        if members.isEmpty,
            let status = try? await context?.cluster.call(
                StatusRequest(), until: .now() + Self.timeout),
            status.dbSizeQuota != 0
        {
            members.append(
                Member(
                    id: status.header?.memberID ?? 0, endpoint: "a member",
                    used: Int(status.dbSize),
                    quota: Int(status.dbSizeQuota), revision: Int(status.header?.revision ?? 0)))
        }
        let raised = try? await context?.cluster.call(AlarmRequest(), until: .now() + Self.timeout)
        alarms = Set(raised?.alarms.map(\.alarm) ?? [])
        let learners = Set(listed.filter(\.isLearner).map(\.id))
        let voters = Dictionary(members.map { ($0.id, $0) }) { first, _ in first }.values
            .filter { !learners.contains($0.id) }.sorted { $0.freeMemory > $1.freeMemory }
        let count = max(voters.count, listed.count - learners.count)
        decisive = voters.prefix(count / 2 + 1).last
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
        let lines = String(buffer: page.body).utf8.split(separator: UInt8(ascii: "\n"))
        func rest(after start: String) -> Substring? {
            lines.first { $0.starts(with: start.utf8) }.map {
                Substring($0.dropFirst(start.utf8.count))
            }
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
        let stored = ["keys", "leases", "users", "v2_keys"].reduce(0) {
            $0 + min(1 << 50, max(0, value("etcd_swift_stored_memory_bytes{kind=\"\($1)\"}") ?? 0))
        }
        let limit = value("etcd_swift_stored_memory_limit_bytes").map { max(0, $0) } ?? .max
        return Member(
            id: id, endpoint: endpoint, used: max(0, used), quota: max(0, quota),
            runsEtcd: runsEtcd,
            revision: value("etcd_debugging_mvcc_current_revision") ?? 0,
            compacted: value("etcd_debugging_mvcc_compact_revision") ?? 0,
            freeMemory: max(0, limit - stored))
    }
}
