//  Keys in a file: for `export` and `import`, and for an undo that may have to be resumed.

import EtcdMembership
import EtcdProto
import EtcdToolSupport
import Glibc
import JSON
import Protobuf
import RuntimeCore
import RuntimePosix

/// A JSON file with one key on each line, as undo.md describes it. The console uses the same
/// format.
struct KeyFile: Sendable {
    /// The details of an undo that are saved together with the old keys. With both, an interrupted
    /// undo can resume even after the revision of the old keys was compacted.
    struct Attempt: Sendable {
        /// The ID of the cluster, in hexadecimal.
        let cluster: String
        var history = LineageID.unknown
        let range: KeyArguments
        let isV2: Bool
        var keepsNew = false
        let start: UndoPlan.Start
    }

    /// The keys. The file does not store lease IDs, so a key that had a lease is read with an
    /// arbitrary ID.
    var keys = KeySet()
    /// The v2 directories without permanent content, each with a slash at its end.
    var directories: [Bytes] = []
    var attempt: Attempt?

    // MARK: Writing

    var bytes: [UInt8] {
        var text = Array("{\"revision\":\(keys.revision),".utf8)
        if let attempt {
            text += "\"undo\":{\"cluster\":\"\(attempt.cluster)\",\"v2\":\(attempt.isV2),".utf8
            text += "\"history\":\"\(attempt.history.text)\",".utf8
            Self.write("key", attempt.range.key, to: &text)
            text.append(",")
            Self.write("range_end", attempt.range.end, to: &text)
            text += ",\"keep_new\":\(attempt.keepsNew),\"began\":\(attempt.start.revision)},".utf8
        }
        if let absent = keys.absent { Self.write("absent", list: absent.radixSorted(), to: &text) }
        if !directories.isEmpty { Self.write("directories", list: directories, to: &text) }
        text += "\"keys\":[".utf8
        for (place, pair) in keys.pairs.values.sorted(byKey: { $0.key }).enumerated() {
            text.append(place == 0 ? "\n{" : ",\n{")
            Self.write("key", pair.key, to: &text)
            text.append(",")
            Self.write("value", pair.value, to: &text)
            if pair.lease != 0 { text.append(",\"leased\":true") }
            if attempt?.start.found.contains(pair.key) == true { text.append(",\"found\":true") }
            text.append("}")
        }
        text.append("\n]}\n")
        return text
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

    /// Parses the content of a file.
    ///
    /// - Parameter name: the name of the file, for error messages.
    init(_ content: [UInt8], name: String) throws(ToolError) {
        func invalid(_ reason: String) -> ToolError {
            ToolError(
                "\(name) is not a file made by export or undo: \(reason). Nothing was changed.")
        }
        let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
        let text = Bytes(content).dropFirst(content.starts(with: byteOrderMark) ? 3 : 0)
        guard text.isUTF8 else { throw invalid("it is not in UTF-8") }
        let json: JSONValue
        do throws(JSONError) { json = try JSONValue.parse(text) } catch {
            throw invalid("\(error)")
        }
        guard let entries = json["keys"]?.elements else { throw invalid("it has no list \"keys\"") }
        keys.revision = Int64(clamping: json["revision"]?.unsigned ?? 0)
        keys.absent = json["absent"].map { list in
            Set((list.elements ?? []).compactMap { Self.field("key", of: $0) })
        }
        directories = (json["directories"]?.elements ?? []).compactMap { Self.field("key", of: $0) }
        var found: Set<Bytes> = []
        keys.pairs.reserveCapacity(entries.count)
        for (place, entry) in entries.enumerated() {
            guard let key = Self.field("key", of: entry), !key.isEmpty,
                let value = Self.field("value", of: entry)
            else { throw invalid("entry \(place + 1) needs one key and one value, as strings") }
            let pair = KeyValue(
                key: key, value: value, lease: entry["leased"]?.bool == true ? 1 : 0)
            guard keys.pairs.updateValue(pair, forKey: key) == nil else {
                throw invalid("entry \(place + 1) repeats the key \(key.shellText)")
            }
            if entry["found"]?.bool == true { found.insert(key) }
        }
        guard let undo = json["undo"], let cluster = undo["cluster"]?.text,
            let key = Self.field("key", of: undo), let end = Self.field("range_end", of: undo),
            let began = undo["began"]?.unsigned
        else { return }
        attempt = Attempt(
            cluster: cluster, history: LineageID(text: undo["history"]?.text ?? ""),
            range: KeyArguments(key: key, end: end),
            isV2: undo["v2"]?.bool == true, keepsNew: undo["keep_new"]?.bool == true,
            start: UndoPlan.Start(revision: Int64(clamping: began), found: found))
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
    private static let bytesMax = 4 << 30

    /// Reads a file.
    ///
    /// - Parameter path: `-` for standard input.
    init(path: String) throws(ToolError) {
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

    /// The directory in which an undo saves its file: `TMPDIR`, or else `/var/tmp`, which survives
    /// a reboot.
    private static var folder: String {
        if let given = getenv("TMPDIR"), given.pointee != 0 { return String(cString: given) }
        return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
    }

    /// Returns the paths of the files that unfinished undos have left for this cluster.
    static func saved(for cluster: String) -> [String] {
        let names = (try? PosixFileSystem().list(folder)) ?? []
        return names.filter { $0.hasPrefix("etcd-undo-\(cluster)-") && $0.hasSuffix(".json") }
            .map { "\(folder)/\($0)" }.filter(isOwn)
    }

    /// Returns whether a file exists and belongs to this user. Other users can create files in the
    /// same directory.
    static func isOwn(_ path: String) -> Bool {
        var info = stat()
        return lstat(path, &info) == 0 && info.st_uid == geteuid()
    }

    /// Writes these keys durably to a new file that only this user can read, and returns its path.
    func save(for cluster: String) throws(FileError) -> String {
        // The name is random, so that an attacker cannot put a symbolic link there first.
        let name = "etcd-undo-\(cluster)-\(String(SystemEntropy.seed() | 1 << 63, radix: 16)).json"
        let files = PosixFileSystem()
        let path = "\(Self.folder)/\(name)"
        do throws(FileError) {
            try files.replaceAtomically(
                path, temporary: "\(path).part", with: bytes, permissions: 0o600)
        } catch {
            try? files.remove("\(path).part")
            throw error
        }
        return path
    }
}
