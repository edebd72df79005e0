//  Reads and writes the keys of a v2 directory for `undo`, `export` and `import`.

import CommandLineParser
import EtcdClient
import EtcdHTTPClient
import EtcdProto
import EtcdToolSupport
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore

/// Access to the v2 keys below one path. The name of a directory ends with a slash, `lease` is 1
/// for a node with a TTL, and revisions are indexes of the v2 store.
struct V2UndoKeys: UndoKeys {
    /// The v2 error codes that mean a conflict: the key is missing, exists or has changed, is a
    /// file instead of a directory or the reverse, is the root, or is a directory with content.
    private static let conflicts: Set<UInt64> = [100, 101, 102, 104, 105, 107, 108]
    private static let notADirectory: UInt64 = 104
    private static let exists: UInt64 = 105
    private static let notEmpty: UInt64 = 108
    private static let unauthorized: UInt64 = 110
    /// The error of a path that is too deep, or of a value that is too large.
    private static let invalidField: UInt64 = 209
    /// A longer value counts as several concurrent writes.
    private static let bytesPerWrite = 256 << 10
    /// Why a key whose bytes etcd has replaced cannot be copied.
    static let notUTF8 = "the v2 API of etcd replaces the bytes that are not UTF-8"

    private struct Reply {
        /// The node in the response; `nil` after an error.
        var node: V2ResponseNode?
        /// The index of the store.
        var index: UInt64
        var errorCode: UInt64?
        var causeKey = Bytes.empty
        /// Whether the member has replaced bytes that are not UTF-8. `node` has 0xFF for each.
        var isLossy = false
        /// Whether a list includes the hidden nodes.
        var hasHidden = false

        var cause: String { causeKey.text }
        var isDenied: Bool { errorCode == V2UndoKeys.unauthorized }
    }

    /// What the reads of one listing have found.
    private struct Listing {
        var pairs: [KeyValue] = []
        /// Whether each parent directory has a TTL.
        var hasTTL: [[UInt8]: Bool] = [:]
        var index: UInt64 = 0
        var isLossy = false
        var hasHidden = false
    }

    /// A request that every member rejects at once, whoever the user is.
    static let probe = V2HTTPRequest(
        path: Bytes("/v2/keys/"), query: [("quorum", "?")], isExact: true)

    let v3: CommandContext?
    let settings: CommandSettings
    private let cluster: V2Cluster
    /// The path of the keys, without a trailing slash. It is empty for the root.
    private let path: [UInt8]
    /// Whether this is for `export`, `diff` or `import`. Lists then ask for the names that begin
    /// with `_`, which only etcd-swift shows, and only a directory's own TTL matters.
    private let isTransfer: Bool
    /// The least timeout of a list, which has all keys in one response.
    private let listTimeout: TimeAmount
    /// Why the cluster may replace the bytes that are not UTF-8; `nil` if it keeps them.
    private let lossOfBytes: String?
    /// The number of keys that are written at once. With authentication, etcd hashes the password
    /// for each of them, so more would miss their timeouts.
    private let concurrentWrites: Int

    init(_ settings: CommandSettings, path: Bytes, isTransfer: Bool = false) async throws(ToolError)
    {
        self.settings = settings
        var probing = settings
        probing.client.isProbe = true
        v3 = try? await CommandContext(probing)
        cluster = try V2Cluster(v3: settings)
        self.path = path.array.split(separator: KeyPath.slash).flatMap {
            [KeyPath.slash] + Array($0)
        }
        self.isTransfer = isTransfer
        concurrentWrites = settings.client.user == nil ? 64 : 16
        listTimeout = settings.invocation.isGiven("command-timeout") ? .zero : .minutes(1)
        let headers = await cluster.choose(by: Self.probe)?.headers
        lossOfBytes =
            switch headers.map({ $0.first(name: V2HTTPRequest.exactHeader) }) {
            case nil, "1": nil
            case .some(nil): Self.notUTF8
            default: "a member runs etcd or has not responded, and \(Self.notUTF8)"
            }
    }

    /// Returns the keys at and below the path, except the root.
    func select(_ pairs: [KeyValue]) -> KeySet {
        var keys = KeySet()
        let directory = path + [KeyPath.slash]
        for pair in pairs where pair.key.count > 1 {
            let key = pair.key.array
            if key == path || key.starts(with: directory) { keys.pairs[pair.key] = pair }
        }
        return keys
    }

    // MARK: Reading

    func clusterID() async throws(ToolError) -> String {
        await cluster.renewDeadline()
        let response: HTTPClientResponse
        do throws(V2Failure) {
            // An error response has the cluster ID, too.
            response = try await cluster.send(Self.probe)
        } catch {
            throw ToolError(error.message)
        }
        guard let id = response.headers.first(name: "X-Etcd-Cluster-Id") else {
            throw ToolError("the endpoint does not serve the v2 API (status \(response.status))")
        }
        return id
    }

    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet {
        var (keys, isLossy) = try await read(comparedWith: old)
        // A value that is not the real one must not equal a wanted one by chance.
        for (key, pair) in keys.pairs where isLossy && !pair.value.isUTF8 {
            keys.pairs[key]?.value = Bytes(pair.value.text)
        }
        return keys
    }

    /// Like `present`. If `isLossy`, the keys and values that are not UTF-8 are not the real ones.
    func read(comparedWith old: KeySet) async throws(ToolError)
        -> (keys: KeySet, isLossy: Bool)
    {
        let progress = ProgressLine("reading the v2 keys")
        defer { progress.finish() }
        let named = Array(old.pairs.keys) + (old.absent ?? [])
        var listing = Listing()
        // The paths to list, each with the keys below it that could be read one by one. Lists omit
        // the names that begin with an underscore.
        var hidden: [Bytes: [Bytes]] = [:]
        for key in named {
            for path in hiddenPaths(to: key) { hidden[path, default: []].append(key) }
        }
        var unlisted: Set<Bytes> = []
        var open = hidden.map { ($0, $1) } + [(Bytes(path), named)]
        while let (parent, wanted) = open.popLast() {
            if try await list(parent, into: &listing, old) { continue }
            // The user may have permissions for the directories below it.
            unlisted.insert(parent)
            let start = parent.count + 1
            guard old.absent != nil, !wanted.isEmpty, wanted.allSatisfy({ $0.count > start }) else {
                throw ToolError(
                    "permission denied: the user may not read the prefix or key "
                        + "\(parent.isEmpty ? "/" : parent.shellText). "
                        + "Give --user with the right password, which is that of a v2 user if v2 "
                        + "authentication is enabled; a certificate is not enough.")
            }
            open += Dictionary(grouping: wanted) { key in
                key.prefix(key.array[start...].firstIndex(of: KeyPath.slash) ?? key.count)
            }.map { ($0, $1) }
        }
        var keys = select(listing.pairs)
        keys.revision = Int64(clamping: listing.index)
        keys.v2.unlisted = unlisted
        keys.v2.expiringParents = Set(listing.hasTTL.filter(\.value).keys.map { Bytes($0) })
        keys.v2.hasHidden =
            listing.hasHidden
            || !keys.pairs.keys.contains(where: \.namesV2Directory) && !path.isEmpty
        return (keys, listing.isLossy)
    }

    /// Returns the paths on the way from `path` to `key` that end with a hidden name.
    private func hiddenPaths(to key: Bytes) -> [Bytes] {
        key.array.dropFirst(path.count).split(separator: KeyPath.slash)
            .filter { $0.first == UInt8(ascii: "_") }.map { key.prefix($0.endIndex) }
    }

    /// Adds a key, or a directory with all that it contains, to `listing`. Returns false if the
    /// user may not read it.
    private func list(_ key: Bytes, into listing: inout Listing, _ old: KeySet)
        async throws(ToolError) -> Bool
    {
        var expires = false
        var above: [UInt8] = []
        for name in key.array.split(separator: KeyPath.slash).dropLast() {
            above += [KeyPath.slash] + Array(name)
            if listing.hasTTL[above] == nil {
                let directory = try await get(Bytes(above))
                listing.hasTTL[above] = directory.node?.expiration != nil
            }
            if listing.hasTTL[above] == true, old.pairs[Bytes(above + [KeyPath.slash])]?.lease != 0
            {
                expires = true
            }
        }
        var reply = try await get(key, isRecursive: true)
        // A permission for `/a/*` covers `/a/`, but not `/a`.
        if reply.isDenied {
            reply = try await get(key + [KeyPath.slash], isRecursive: true)
        }
        // A role can permit a single key, which a recursive read does not accept.
        if reply.isDenied, old.pairs[key] != nil || old.absent?.contains(key) == true {
            reply = try await get(key)
        }
        if let node = reply.node { _ = add(node, expires: expires, to: &listing.pairs, old) }
        if listing.index == 0 { listing.index = reply.index }
        if reply.isLossy { listing.isLossy = true }
        if reply.hasHidden { listing.hasHidden = true }
        return !reply.isDenied
    }

    /// Reads a node, and repeats that while a rate limit refuses it.
    private func get(_ key: Bytes, isRecursive: Bool = false) async throws(ToolError) -> Reply {
        let query = [("quorum", "true")] + (isRecursive ? [("recursive", "true")] : [])
        return try await Concurrently.one { () async throws(ToolError) in
            try await send("GET", key, query: query)
        }
    }

    /// Appends a node and all nodes below it to `pairs`.
    ///
    /// - Parameter expires: whether a parent directory has a TTL that the undo does not remove.
    /// - Returns: whether the node or a node below it has a TTL. The undo does not delete such a
    ///   directory.
    private func add(
        _ node: V2ResponseNode, expires: Bool, to pairs: inout [KeyValue], _ old: KeySet
    ) -> Bool {
        let key = node.isDirectory ? Bytes(node.key.array + [KeyPath.slash]) : node.key
        let hasTTL = expires || node.expiration != nil
        // The undo removes the TTL of a directory that was permanent.
        let passesTTL = expires || hasTTL && old.pairs[key]?.lease != 0
        var stays = hasTTL
        for child in node.nodes ?? [] {
            if add(child, expires: passesTTL, to: &pairs, old) { stays = true }
        }
        let isLeased = old.pairs[key] == nil && !isTransfer ? stays : hasTTL
        pairs.append(
            KeyValue(
                key: key, modRevision: Int64(clamping: node.modifiedIndex), value: node.value,
                lease: isLeased ? 1 : 0))
        return stays
    }

    // MARK: Writing

    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
    {
        // A directory is deleted after its content and before a key takes its name, and it is
        // created before its content.
        let deletions = changes.filter { $0.value == nil }
        let puts = changes.filter { $0.value != nil }
        try await writeKeys(deletions.filter { !$0.isOfDirectory }, ended: ended)
        for change in (deletions.reversed() + puts) where change.isOfDirectory {
            ended(change, try await write(change))
        }
        try await writeKeys(puts.filter { !$0.isOfDirectory }, ended: ended)
    }

    /// Makes changes whose order does not matter.
    private func writeKeys(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
    {
        let failure = await Concurrently(weightMax: concurrentWrites).forEach(
            changes, weight: { 1 + ($0.value?.count ?? 0) / Self.bytesPerWrite },
            work: { change async throws(ToolError) in try await write(change) }, ended: ended)
        if let failure { throw failure }
    }

    /// Returns why the cluster may replace bytes of the key or the value; `nil` if it does not.
    func obstacle(toBytesOf change: UndoChange) -> String? {
        guard let lossOfBytes, let value = change.value else { return nil }
        return value.isUTF8 && change.key.isUTF8 ? nil : lossOfBytes
    }

    static func notADirectoryText(_ key: Bytes) -> String {
        "\(key.shellText) is a key, and not a directory"
    }

    /// Returns why the member would refuse to write a key; `nil` if it would not. Changes nothing,
    /// because no key has the index that it requires.
    ///
    /// - Parameters:
    ///   - isRecursive: whether the user needs a permission for all keys that begin with `key`.
    ///   - deleted: the keys that will be out of the way.
    func refusal(
        of key: Bytes, valueBytes: Int = 0, isRecursive: Bool = false, _ deleted: Set<Bytes>
    )
        async throws(ToolError) -> String?
    {
        let query = [("prevIndex", String(Int64.max)), ("recursive", String(isRecursive))]
        let value = Bytes([UInt8](repeating: UInt8(ascii: "x"), count: valueBytes))
        let reply = try await Concurrently.one { () async throws(ToolError) in
            try await send("PUT", key, query: query, value: value)
        }
        switch reply.errorCode {
        case Self.unauthorized: return Forecast.denied
        case Self.invalidField: return reply.cause
        case Self.notADirectory where !deleted.contains(reply.causeKey):
            return Self.notADirectoryText(reply.causeKey)
        default: return nil
        }
    }

    private func write(_ change: UndoChange) async throws(ToolError) -> UndoOutcome {
        if let reason = obstacle(toBytesOf: change) { return .impossible(reason: reason) }
        let isDirectory = change.isOfDirectory
        var query: [(name: String, value: String)] = isDirectory ? [("dir", "true")] : []
        if change.present == nil {
            query.append(("prevExist", "false"))
        } else if !isDirectory {
            query.append(("prevIndex", String(change.expectedRevision)))
        } else {
            // The deletion of a directory takes no condition, and would also delete a key.
            let found = try await send("GET", change.key, query: [("quorum", "true")])
            guard let node = found.node, node.isDirectory,
                Int64(clamping: node.modifiedIndex) == change.expectedRevision
            else { return found.isDenied ? .denied : .conflict }
            // This removes its TTL.
            if change.value != nil { query.append(("prevExist", "true")) }
        }
        let reply = try await send(
            change.value == nil ? "DELETE" : "PUT", change.key, query: query,
            value: isDirectory ? nil : change.value)
        switch reply.errorCode {
        case nil: return .restored
        case Self.unauthorized: return .denied
        case Self.invalidField: return .impossible(reason: reply.cause)
        case Self.notEmpty:
            return .impossible(
                reason: "the directory is not empty; no list shows names that begin with _")
        case Self.notADirectory where change.value != nil:
            return .impossible(reason: Self.notADirectoryText(reply.causeKey))
        case Self.exists:
            let found = try await send("GET", change.key, query: [("quorum", "true")]).node
            guard let found, found.isDirectory != isDirectory else { return .conflict }
            return .impossible(reason: "a \(isDirectory ? "key" : "directory") has its name")
        default: return .conflict
        }
    }

    private func send(
        _ method: String, _ key: Bytes, query: [(name: String, value: String)], value: Bytes? = nil
    ) async throws(ToolError) -> Reply {
        var request = V2HTTPRequest(
            method: method, path: Bytes(Array("/v2/keys/".utf8) + key.array), query: query)
        if let value { request.form = [("value", value)] }
        request.isOneShot = method != "GET"
        request.isExact = true
        request.asksForHidden = isTransfer
        await cluster.renewDeadline(
            atLeast: query.contains { $0.name == "recursive" } ? listTimeout : .zero)
        do throws(V2Failure) {
            var raw = try await cluster.send(request)
            if raw.status >= 400, let json = raw.json, let code = json["errorCode"]?.unsigned,
                Self.conflicts.contains(code)
                    || [Self.unauthorized, Self.invalidField].contains(code)
            {
                return Reply(
                    node: nil, index: json["index"]?.unsigned ?? 0, errorCode: code,
                    causeKey: json["cause"]?.bytes ?? .empty)
            }
            if raw.status == 429 { throw V2Failure(message: "etcdserver: too many requests") }
            if raw.status == 404 {
                throw V2Failure(message: "the endpoint does not serve the v2 API (status 404)")
            }
            let marked = Self.markingReplacements(in: Bytes(Array(raw.body.readableBytesView)))
            if let marked { raw.body = ByteBuffer(bytes: marked) }
            guard let response = try V2Response(raw) else {
                throw V2Failure(message: "client: response body is empty")
            }
            return Reply(
                node: response.node, index: response.index, isLossy: marked != nil,
                hasHidden: raw.headers.contains(name: V2HTTPRequest.hiddenHeader))
        } catch {
            throw ToolError(error.message)
        }
    }

    /// Returns the JSON text with the byte 0xFF for each escape `\ufffd`; `nil` if it has none.
    /// etcd writes that escape for a byte that is not UTF-8, but never for the character U+FFFD.
    static func markingReplacements(in json: Bytes) -> [UInt8]? {
        let escape = Bytes("\\ufffd")
        var marked: [UInt8] = []
        var (copied, start) = (0, 0)
        while let found = json.firstIndex(of: escape[0], from: start) {
            start = found + 2
            guard start < json.count, json[found + 1] == escape[1],
                json.dropFirst(found).prefix(escape.count) == escape
            else { continue }
            marked.append(contentsOf: json[copied..<found])
            marked.append(0xFF)
            copied = found + escape.count
        }
        return copied == 0 ? nil : marked + json.dropFirst(copied).array
    }
}

extension UndoChange {
    fileprivate var isOfDirectory: Bool { key.namesV2Directory }
}

extension Bytes {
    /// Whether this is the name that `V2UndoKeys` gives to a directory.
    var namesV2Directory: Bool { !isEmpty && self[count - 1] == KeyPath.slash }
}
