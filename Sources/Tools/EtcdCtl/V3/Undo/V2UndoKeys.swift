//  Reads and writes the keys of a v2 directory for `undo`.

import EtcdClient
import EtcdCommandLine
import EtcdHTTPClient
import EtcdProto
import JSON
import NIOHTTP1
import RuntimeCore

/// Access to the v2 keys below one path. The name of a directory ends with a slash, `lease` is 1
/// for a node with a TTL, and revisions are indexes of the v2 store.
struct V2UndoKeys: UndoKeys {
    private static let slash = UInt8(ascii: "/")
    /// The v2 error codes that mean a conflict: the key is missing, exists or has changed, is a
    /// file instead of a directory or the reverse, or is a directory that is not empty.
    private static let conflicts: Set<UInt64> = [100, 101, 102, 104, 105, 108]
    private static let notEmpty: UInt64 = 108
    private static let unauthorized: UInt64 = 110

    private struct Reply {
        /// The node in the response; `nil` after an error in `conflicts`, or if permission was
        /// denied.
        var node: V2ResponseNode?
        /// The index of the store.
        var index: UInt64
        var errorCode: UInt64?

        var isDenied: Bool { errorCode == V2UndoKeys.unauthorized }
    }

    let v3: CommandContext?
    private let cluster: V2Cluster
    /// The path of the keys, without a trailing slash. It is empty for the root.
    private let path: [UInt8]

    init(_ settings: CommandSettings, path: Bytes) async throws(ToolError) {
        v3 = try? await CommandContext(settings)
        cluster = try V2Cluster(v3: settings)
        self.path = path.array.split(separator: Self.slash).flatMap { [Self.slash] + Array($0) }
    }

    /// Returns the keys at and below the path, except the root.
    func select(_ pairs: [KeyValue]) -> KeySet {
        var keys = KeySet()
        let directory = path + [Self.slash]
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
            let target = Bytes(Array("/v2/keys/".utf8) + path)
            response = try await cluster.send(V2HTTPRequest(path: target))
        } catch {
            throw ToolError(error.message)
        }
        guard let id = response.headers.first(name: "X-Etcd-Cluster-Id") else {
            throw ToolError("the endpoint does not serve the v2 API (status \(response.status))")
        }
        return id
    }

    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet {
        var pairs: [KeyValue] = []
        var hasTTL: [[UInt8]: Bool] = [:]
        let index = try await list(Bytes(path), into: &pairs, &hasTTL, old)
        // Lists omit the names that begin with an underscore.
        for key in old.pairs.keys where key.array != path {
            if key.array.split(separator: Self.slash).last?.first == UInt8(ascii: "_") {
                _ = try await list(key, into: &pairs, &hasTTL, old)
            }
        }
        var keys = select(pairs)
        keys.revision = index
        return keys
    }

    /// Appends a key, or a directory with all that it contains, to `pairs`. Returns the index of
    /// the store.
    ///
    /// - Parameter hasTTL: a cache of whether each parent directory has a TTL.
    private func list(
        _ key: Bytes, into pairs: inout [KeyValue], _ hasTTL: inout [[UInt8]: Bool], _ old: KeySet
    ) async throws(ToolError) -> Int64 {
        var expires = false
        var above: [UInt8] = []
        for name in key.array.split(separator: Self.slash).dropLast() {
            above += [Self.slash] + Array(name)
            if hasTTL[above] == nil {
                let directory = try await send("GET", Bytes(above), query: [("quorum", "true")])
                hasTTL[above] = directory.node?.expiration != nil
            }
            if hasTTL[above] == true, old.pairs[Bytes(above + [Self.slash])]?.lease != 0 {
                expires = true
            }
        }
        let reply = try await send("GET", key, query: [("quorum", "true"), ("recursive", "true")])
        if reply.isDenied {
            throw ToolError(
                "permission denied: the user may not read the prefix. For v2 keys, give --user "
                    + "with a password; the v2 API does not accept a certificate as a v3 user.")
        }
        if let node = reply.node { _ = Self.add(node, expires: expires, to: &pairs, old) }
        return Int64(clamping: reply.index)
    }

    /// Appends a node and all nodes below it to `pairs`.
    ///
    /// - Parameter expires: whether a parent directory has a TTL that the undo does not remove.
    /// - Returns: whether the node or a node below it has a TTL. The undo does not delete such a
    ///   directory.
    private static func add(
        _ node: V2ResponseNode, expires: Bool, to pairs: inout [KeyValue], _ old: KeySet
    ) -> Bool {
        let key = node.isDirectory ? Bytes(node.key.array + [slash]) : node.key
        let hasTTL = expires || node.expiration != nil
        // The undo removes the TTL of a directory that was permanent.
        let passesTTL = expires || hasTTL && old.pairs[key]?.lease != 0
        var stays = hasTTL
        for child in node.nodes ?? [] {
            if add(child, expires: passesTTL, to: &pairs, old) { stays = true }
        }
        let isLeased = old.pairs[key] == nil ? stays : hasTTL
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
        // A directory is deleted after its content, and before a key takes its name.
        let deletions = Array(changes.filter { $0.value == nil }.reversed())
        var remaining: Set<[UInt8]> = []
        for change in deletions + changes.filter({ $0.value != nil }) {
            let isDirectory = change.key.array.last == Self.slash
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
                else {
                    ended(change, found.isDenied ? .denied : .conflict)
                    continue
                }
                // This removes its TTL.
                if change.value != nil { query.append(("prevExist", "true")) }
            }
            let reply = try await send(
                change.value == nil ? "DELETE" : "PUT", change.key, query: query,
                value: isDirectory ? nil : change.value)
            if reply.errorCode == Self.notEmpty { remaining.insert(change.key.array) }
            let directory = isDirectory ? change.key.array : change.key.array + [Self.slash]
            if reply.node == nil, remaining.contains(directory) {
                let reason = "the directory is not empty; no list shows names that begin with _"
                ended(change, .impossible(reason: reason))
                continue
            }
            ended(change, reply.node != nil ? .restored : reply.isDenied ? .denied : .conflict)
        }
    }

    private func send(
        _ method: String, _ key: Bytes, query: [(name: String, value: String)], value: Bytes? = nil
    ) async throws(ToolError) -> Reply {
        var request = V2HTTPRequest(
            method: method, path: Bytes(Array("/v2/keys/".utf8) + key.array), query: query)
        if let value { request.form = [("value", value)] }
        request.isOneShot = method != "GET"
        await cluster.renewDeadline()
        do throws(V2Failure) {
            let raw = try await cluster.send(request)
            if raw.status >= 400, let json = raw.json, let code = json["errorCode"]?.unsigned,
                Self.conflicts.contains(code) || code == Self.unauthorized
            {
                return Reply(
                    node: nil, index: json["index"]?.unsigned ?? 0,
                    errorCode: code)
            }
            guard let response = try V2Response(raw) else {
                throw V2Failure(message: "client: response body is empty")
            }
            return Reply(node: response.node, index: response.index)
        } catch {
            throw ToolError(error.message)
        }
    }
}
