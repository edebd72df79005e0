//  The JSON in which etcd's own tools and APIs list keys.

import EtcdProto
import EtcdToolSupport
import JSON
import Protobuf
import RuntimeCore

/// Reads the output of `etcdctl get -w json`, a response of the gateway, or a recursive v2 listing.
enum KeyDump {
    /// The members that only the entries of a v3 response have.
    private static let revisionNames = [
        "create_revision", "mod_revision", "createRevision", "modRevision",
    ]

    /// Returns the keys of a dump; `nil` if the document does not have the marks of one.
    ///
    /// - Parameters:
    ///   - text: the text of `json`.
    ///   - name: the name of the file, for error messages.
    static func read(_ json: JSONValue, text: Bytes, name: String) throws(ToolError) -> KeyFile? {
        func invalid(_ reason: String) -> ToolError {
            ToolError("\(name) \(reason). Nothing was changed.")
        }
        func hasRevisions(_ entries: [JSONValue]) -> Bool {
            entries.contains { entry in revisionNames.contains { entry[$0] != nil } }
        }
        if let entries = json["keys"]?.elements ?? json.elements,
            entries.contains(where: { $0["flags"] != nil && $0["key"] != nil })
        {
            throw invalid(
                "is an export of Consul, whose values are in base64. Convert it with: jq '{keys: "
                    + "(.keys? // .) | map({key, value_base64: (.value // \"\")})}'")
        }
        if let entries = json["keys"]?.elements {
            if json["header"] != nil || json["kvs"] != nil || hasRevisions(entries) {
                throw invalid(
                    "is a response of etcd, whose keys and values are in base64, but it has a list "
                        + "\"keys\". Give the list its name \"kvs\" again")
            }
            guard json["revision"] == nil, !entries.isEmpty,
                entries.allSatisfy({ bytes($0["key"])?.hasPrefix([KeyPath.slash]) == true })
            else { return nil }
            throw invalid(
                "has only names that are paths in base64. If they come from etcd, name the list "
                    + "\"kvs\". If they are meant literally, add \"revision\":0")
        }
        if json["kvs"] != nil || json["header"] != nil {
            return try response(json, json["kvs"]?.elements ?? [], invalid)
        }
        if let entries = json.elements, hasRevisions(entries) {
            var file = try response(json, entries, invalid)
            file.isExcerpt = true
            return file
        }
        if json["action"] != nil, json["node"] != nil { return try listing(json, text, invalid) }
        if json["errorCode"] != nil || json["code"] != nil, let message = json["message"]?.bytes {
            throw invalid("has an error of etcd instead of keys: \(message.shellText)")
        }
        return nil
    }

    // MARK: v3

    private static func response(
        _ json: JSONValue, _ entries: [JSONValue], _ invalid: (String) -> ToolError
    )
        throws(ToolError) -> KeyFile
    {
        let count = number(json["count"]) ?? 0
        if json["more"]?.bool == true {
            throw invalid("has only \(entries.count) of \(count) keys; get them without a limit")
        }
        if entries.isEmpty { throw invalid("is a response of etcd without keys in a list \"kvs\"") }
        // An empty value is omitted, too.
        if entries.allSatisfy({ $0["value"] == nil }) {
            throw invalid(
                "has no values, as after --keys-only. If all values are really empty, use `export`")
        }
        var file = KeyFile(keys: KeySet())
        file.isV3Response = true
        file.isExcerpt = count > entries.count
        for (place, entry) in entries.enumerated() {
            guard let key = bytes(entry["key"]), !key.isEmpty,
                let value = bytes(entry["value"] ?? .string(.empty))
            else { throw invalid("needs a key and a value in base64 in entry \(place + 1)") }
            let isLeased = entry["lease"] != nil && number(entry["lease"]) != 0
            let pair = KeyValue(key: key, value: value, lease: isLeased ? 1 : 0)
            guard file.keys.pairs.updateValue(pair, forKey: key) == nil else {
                throw invalid("repeats the key \(key.shellText) in entry \(place + 1)")
            }
        }
        return file
    }

    /// The gateway writes numbers as strings.
    private static func number(_ json: JSONValue?) -> UInt64? {
        json?.unsigned ?? json?.text.flatMap { UInt64($0) }
    }

    private static func bytes(_ json: JSONValue?) -> Bytes? {
        guard let text = json?.bytes, text.count % 4 == 0 else { return nil }
        return ProtobufJSON.readBase64(text)
    }

    // MARK: v2

    private static func listing(_ json: JSONValue, _ text: Bytes, _ invalid: (String) -> ToolError)
        throws(ToolError) -> KeyFile
    {
        guard json["action"]?.text == "get" else {
            throw invalid("is the response to a write of the v2 API, and not a listing")
        }
        let marked = V2UndoKeys.markingReplacements(in: text)
        let document = marked.flatMap { try? JSONValue.parse(Bytes($0)) } ?? json
        let root = V2ResponseNode(document["node"] ?? .null)
        if let directories = root.nodes?.filter(\.isDirectory), let first = directories.first,
            directories.allSatisfy({ $0.nodes == nil })
        {
            throw invalid(
                "does not show the content of \(first.key.shellText). List the keys with "
                    + "?recursive=true. If its directories are really empty, use `export --v2`")
        }
        var found = KeySet()
        var open: [(node: V2ResponseNode, expires: Bool)] = [(root, false)]
        while let (node, parentExpires) = open.popLast() {
            let expires = parentExpires || node.expiration != nil || node.ttl != 0
            open += (node.nodes ?? []).map { ($0, expires) }
            // The root has no name.
            if node.isDirectory, node.key.count <= 1 { continue }
            let key = node.isDirectory ? node.key + [KeyPath.slash] : node.key
            let pair = KeyValue(key: key, value: node.value, lease: expires ? 1 : 0)
            guard key.hasPrefix([KeyPath.slash]), found.pairs.updateValue(pair, forKey: key) == nil
            else { throw invalid("has an invalid or repeated v2 key: \(key.shellText)") }
        }
        var (file, unreadable, _) = V2Transfer.file(of: found, isLossy: marked != nil)
        if let key = unreadable.first {
            throw invalid(
                "lacks the real bytes of \(unreadable.count) keys, such as \(key.shellText): "
                    + V2UndoKeys.notUTF8)
        }
        file.isV2Listing = true
        file.lacksHidden = true
        file.selection = V2Transfer.selection(root.key)
        return file
    }
}
