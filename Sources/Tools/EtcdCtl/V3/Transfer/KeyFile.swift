//  Keys in a file: for `export` and `import`, and for a command that may have to be resumed.

import CommandLineParser
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import JSON
import Protobuf
import RuntimeCore

/// A JSON file with one key on each line, as transfer.md describes it. The console uses the same
/// format.
struct KeyFile: Sendable {
    /// The details of an undo or an import that are saved together with the wanted keys. With both,
    /// it can resume even after a compaction.
    struct Attempt: Sendable {
        /// The ID of the cluster, in hexadecimal.
        let cluster: String
        var history = LineageID.unknown
        let range: KeyArguments
        let isV2: Bool
        var keepsNew = false
        let start: UndoPlan.Start
        /// The keys that an import changes or deletes, as they were before; `nil` for an undo.
        var replaced: [Bytes: KeyValue]?
        var sourceChecksum: UInt64 = 0
    }

    /// The keys. The file does not store lease IDs, so a key that had a lease is read with an
    /// arbitrary ID.
    var keys = KeySet()
    /// The v2 directories without permanent content, each with a slash at its end.
    var directories: [Bytes] = []
    var attempt: Attempt?
    /// The messages of an export that has no separate stream for them.
    var notes = ""
    /// Whether the file may lack some of the keys that were selected for it.
    var isExcerpt = false
    /// The keys that were selected for the file; `nil` if it does not tell.
    var selection: KeyArguments?
    /// Whether the file is a response of the v2 API.
    var isV2Listing = false
    /// Whether the file is a response of the v3 API.
    var isV3Response = false
    /// Whether the server has left out the names that begin with `_`.
    var lacksHidden = false

    // MARK: Writing

    var bytes: [UInt8] {
        var text = Array("{\"revision\":\(keys.revision),".utf8)
        if let selection {
            text.append("\"selected\":{")
            Self.write(selection, to: &text)
            text += (lacksHidden ? ",\"hidden\":false}," : "},").utf8
        }
        if let attempt {
            text.append(attempt.replaced == nil ? "\"undo\":" : "\"import\":")
            text += "{\"cluster\":\"\(attempt.cluster)\",\"v2\":\(attempt.isV2),".utf8
            text += "\"history\":\"\(attempt.history.text)\",".utf8
            if attempt.replaced != nil { text += "\"source\":\(attempt.sourceChecksum),".utf8 }
            Self.write(attempt.range, to: &text)
            text += ",\"keep_new\":\(attempt.keepsNew),\"began\":\(attempt.start.revision)},".utf8
        }
        if let absent = keys.absent { Self.write("absent", list: absent.radixSorted(), to: &text) }
        if !directories.isEmpty { Self.write("directories", list: directories, to: &text) }
        if let replaced = attempt?.replaced {
            write("replaced", replaced, to: &text)
            text.append(",")
        }
        write("keys", keys.pairs, to: &text)
        if !notes.isEmpty {
            text.append(",")
            Self.write("notes", Bytes(notes.trimmingBlanks), to: &text)
        }
        text.append("}\n")
        return text
    }

    private func write(_ name: StaticString, _ pairs: [Bytes: KeyValue], to text: inout [UInt8]) {
        text.appendName(name)
        text.append("[")
        for (place, pair) in pairs.values.sorted(byKey: { $0.key }).enumerated() {
            text.append(place == 0 ? "\n{" : ",\n{")
            Self.write("key", pair.key, to: &text)
            text.append(",")
            Self.write("value", pair.value, to: &text)
            if pair.lease != 0 { text.append(",\"leased\":true") }
            if attempt?.start.found.contains(pair.key) == true { text.append(",\"found\":true") }
            text.append("}")
        }
        text.append("\n]")
    }

    private static func write(_ range: KeyArguments, to text: inout [UInt8]) {
        write("key", range.key, to: &text)
        text.append(",")
        write("range_end", range.end, to: &text)
    }

    private static func write(_ name: StaticString, list keys: [Bytes], to text: inout [UInt8]) {
        text.appendName(name)
        text.append("[")
        for (place, key) in keys.enumerated() {
            text.append(place == 0 ? "\n{" : ",\n{")
            write("key", key, to: &text)
            text.append("}")
        }
        text.append("],")
    }

    private static func write(_ name: StaticString, _ bytes: Bytes, to text: inout [UInt8]) {
        guard bytes.isUTF8 else {
            text += "\"\(name)_base64\":".utf8
            return ProtobufJSON.writeBase64(bytes, into: &text)
        }
        text.appendName(name)
        JSONValue.writeString(bytes, into: &text)
    }

    // MARK: Reading

    /// Parses the content of a file, which may also be a `KeyDump`.
    ///
    /// - Parameter name: the name of the file, for error messages.
    init(_ content: [UInt8], name: String, within limit: InputLimit = .source) throws(ToolError) {
        func invalid(_ reason: String) -> ToolError { Self.invalid(name, reason) }
        var text = Bytes(content).withoutByteOrderMark
        guard text.isUTF8 else { throw invalid("it is not in UTF-8") }
        text = Self.export(amid: text) ?? text
        // A key has at least six tokens, and a token at least one byte.
        if case let tokensMax = 6 * limit.keysMax(in: text.count), text.count > tokensMax {
            var (reader, count) = (JSONReader(text), 0)
            while count <= tokensMax, (try? reader.next()) != nil { count += 1 }
            if count > tokensMax { throw limit.error(name) }
        }
        let json: JSONValue
        do throws(JSONError) { json = try JSONValue.parse(text) } catch {
            throw invalid("\(error)")
        }
        if let dump = try KeyDump.read(json, text: text, name: name) {
            self = dump
            return
        }
        guard let entries = json["keys"]?.elements else {
            throw invalid(
                "it has no list of keys. Save the output of `export` or `get -w json` unchanged")
        }
        keys.revision = Int64(clamping: json["revision"]?.unsigned ?? 0)
        if let selected = json["selected"] {
            selection = Self.range(of: selected)
            lacksHidden = selected["hidden"]?.bool == false
            if selection == nil { throw invalid("\"selected\" needs a key and a range_end") }
        }
        keys.absent = json["absent"].map { list in
            Set((list.elements ?? []).compactMap { Self.field("key", of: $0) })
        }
        directories = (json["directories"]?.elements ?? []).compactMap { Self.field("key", of: $0) }
        var found: Set<Bytes> = []
        func pairs(_ entries: [JSONValue]) throws(ToolError) -> [Bytes: KeyValue] {
            var pairs: [Bytes: KeyValue] = Dictionary(minimumCapacity: entries.count)
            for (place, entry) in entries.enumerated() {
                guard let key = Self.field("key", of: entry), !key.isEmpty,
                    let value = Self.field("value", of: entry)
                else { throw invalid("entry \(place + 1) needs one key and one value, as strings") }
                let pair = KeyValue(
                    key: key, value: value, lease: entry["leased"]?.bool == true ? 1 : 0)
                guard pairs.updateValue(pair, forKey: key) == nil else {
                    throw invalid("entry \(place + 1) repeats the key \(key.shellText)")
                }
                if entry["found"]?.bool == true { found.insert(key) }
            }
            return pairs
        }
        keys.pairs = try pairs(entries)
        let replaced = json["import"] == nil ? nil : try pairs(json["replaced"]?.elements ?? [])
        guard let undo = json["undo"] ?? json["import"], let cluster = undo["cluster"]?.text,
            let range = Self.range(of: undo),
            let began = undo["began"]?.unsigned
        else { return }
        attempt = Attempt(
            cluster: cluster, history: LineageID(text: undo["history"]?.text ?? ""),
            range: range,
            isV2: undo["v2"]?.bool == true, keepsNew: undo["keep_new"]?.bool == true,
            start: UndoPlan.Start(revision: Int64(clamping: began), found: found),
            replaced: replaced, sourceChecksum: undo["source"]?.unsigned ?? 0)
    }

    /// Returns the one export in a text that also has its messages, as when `ssh` or a CI job has
    /// joined both output streams; `nil` if there is none, or if the export has failed.
    private static func export(amid text: Bytes) -> Bytes? {
        guard let start = text.firstIndex(of: Bytes("{\"revision\":")),
            start == 0 || text[start - 1] == UInt8(ascii: "\n"),
            let end = text.firstIndex(of: Bytes("\n]}"), from: start).map({ $0 + 3 })
        else { return nil }
        let others = text.prefix(start) + text.dropFirst(end)
        guard others.contains(Bytes(" exported at ")), !others.contains(Bytes("Error:")),
            !others.contains(Bytes("\"key"))
        else { return nil }
        return text[start..<end]
    }

    private static func invalid(_ name: String, _ reason: String) -> ToolError {
        ToolError(
            "\(name) is neither an export nor a dump of etcd: \(reason). Nothing was changed.")
    }

    private static func range(of object: JSONValue) -> KeyArguments? {
        guard let key = field("key", of: object) else { return nil }
        return field("range_end", of: object).map { KeyArguments(key: key, end: $0) }
    }

    private static func field(_ name: String, of object: JSONValue) -> Bytes? {
        guard let encoded = object[name + "_base64"] else { return object[name]?.bytes }
        return object[name] == nil ? encoded.bytes.flatMap(ProtobufJSON.readBase64) : nil
    }
}

// MARK: On disk

extension KeyFile {
    init(keys: KeySet, attempt: Attempt? = nil) {
        self.keys = keys
        self.attempt = attempt
    }

    /// Reads a file.
    ///
    /// - Parameter path: `-` for standard input.
    init(path: String) throws(ToolError) {
        let name: String = path == "-" ? "standard input" : path
        let progress = ProgressLine("reading \(name)")
        defer { progress.finish() }
        let content = try ToolInput.all(of: path) { start throws(ToolError) in
            // Every kind of file has an object with a key near its start.
            if start.firstIndex(of: 0) == nil, start.contains(Bytes("\"key")) { return }
            throw Self.invalid(name, "it does not begin with keys, as JSON in UTF-8")
        }
        try self.init(content, name: name)
    }
}
