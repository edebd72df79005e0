//  Keys in a file: for `export` and `import`, and for a command that may have to be resumed.

import CommandLineParser
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import JSON
import Protobuf
import RuntimeCore
import RuntimePosix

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
    /// Whether the file is a listing of the v2 API, which omits names that begin with `_`.
    var isV2Listing = false

    // MARK: Writing

    var bytes: [UInt8] {
        var text = Array("{\"revision\":\(keys.revision),".utf8)
        if let attempt {
            text.append(attempt.replaced == nil ? "\"undo\":" : "\"import\":")
            text += "{\"cluster\":\"\(attempt.cluster)\",\"v2\":\(attempt.isV2),".utf8
            text += "\"history\":\"\(attempt.history.text)\",".utf8
            if attempt.replaced != nil { text += "\"source\":\(attempt.sourceChecksum),".utf8 }
            Self.write("key", attempt.range.key, to: &text)
            text.append(",")
            Self.write("range_end", attempt.range.end, to: &text)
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
    init(_ content: [UInt8], name: String) throws(ToolError) {
        func invalid(_ reason: String) -> ToolError {
            ToolError(
                "\(name) is neither an export nor a dump of etcd: \(reason). Nothing was changed.")
        }
        let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
        let text = Bytes(content).dropFirst(content.starts(with: byteOrderMark) ? 3 : 0)
        guard text.isUTF8 else { throw invalid("it is not in UTF-8") }
        let json: JSONValue
        do throws(JSONError) { json = try JSONValue.parse(text) } catch {
            guard let export = Self.export(amid: text) else { throw invalid("\(error)") }
            json = export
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
            let key = Self.field("key", of: undo), let end = Self.field("range_end", of: undo),
            let began = undo["began"]?.unsigned
        else { return }
        attempt = Attempt(
            cluster: cluster, history: LineageID(text: undo["history"]?.text ?? ""),
            range: KeyArguments(key: key, end: end),
            isV2: undo["v2"]?.bool == true, keepsNew: undo["keep_new"]?.bool == true,
            start: UndoPlan.Start(revision: Int64(clamping: began), found: found),
            replaced: replaced, sourceChecksum: undo["source"]?.unsigned ?? 0)
    }

    /// Returns the one export in a text that also has its messages, as when `ssh` or a CI job has
    /// joined both output streams; `nil` if there is none, or if the export has failed.
    private static func export(amid text: Bytes) -> JSONValue? {
        let lines = text.array.split(separator: UInt8(ascii: "\n"))
        guard let first = lines.firstIndex(where: { $0.starts(with: "{\"revision\":".utf8) }),
            let last = lines[first...].firstIndex(where: { $0.starts(with: "]}".utf8) })
        else { return nil }
        let others = (lines[..<first] + lines[(last + 1)...]).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard others.contains(where: { $0.contains(" exported at ") }),
            !others.contains(where: { $0.hasPrefix("Error:") || $0.contains("\"key") })
        else { return nil }
        return try? JSONValue.parse(text[lines[first].startIndex..<lines[last].endIndex])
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

    /// The size of the largest file, which also ends the reading of an endless device.
    static let bytesMax = 4 << 30

    /// Reads a file.
    ///
    /// - Parameter path: `-` for standard input.
    init(path: String) throws(ToolError) {
        let progress = ProgressLine("reading \(path == "-" ? "standard input" : path)")
        defer { progress.finish() }
        let content: [UInt8]
        do throws(FileError) {
            content =
                path == "-"
                ? ToolInput.all() : try PosixFileSystem().readToEnd(path, bytesMax: Self.bytesMax)
        } catch {
            throw ToolError(error.description)
        }
        try self.init(content, name: path)
    }
}
