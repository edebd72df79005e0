//  The state of a key in the index, and how a leaf stores it.

import Protobuf

/// The state of a key as of its newest revision.
struct KeyState: Equatable {
    var revision: Revision
    /// Whether the newest revision is a deletion. `createRevision`, `version` and `lease` are then
    /// 0.
    var isTombstone = false
    var createRevision: Int64 = 0
    var version: Int64 = 0
    var lease: Int64 = 0
    /// The number under which the `KeyIndexTable` has the key's older revisions.
    var past = KeyIndexTable.none

    /// Whether a compaction may remove something from the key.
    var isCompactable: Bool { isTombstone || past != KeyIndexTable.none }
}

/// Flags in a leaf's entry that say which fields its packed state contains.
struct StateFlags: OptionSet {
    let rawValue: UInt16

    static let tombstone = StateFlags(rawValue: 1)
    /// The create revision and the version are omitted, because they are implied: the key has been
    /// put only once, or it is deleted.
    static let first = StateFlags(rawValue: 2)
    static let sub = StateFlags(rawValue: 4)
    static let past = StateFlags(rawValue: 8)
    static let lease = StateFlags(rawValue: 16)

    var isCompactable: Bool { !isDisjoint(with: [.tombstone, .past]) }
}

/// The packed form of a state, in which most keys take 4 or 5 bytes. It begins with the main
/// revision. The flags say which of these follow: the sub revision, the distance from the create
/// revision, and the version (all varints); the number of the `KeyIndex` (4 bytes); and the lease
/// ID (8 bytes).
extension KeyState {
    var flags: StateFlags {
        var flags: StateFlags = []
        if isTombstone { flags.insert(.tombstone) }
        if isTombstone || (version == 1 && createRevision == revision.main) {
            flags.insert(.first)
        }
        if revision.sub != 0 { flags.insert(.sub) }
        if past != KeyIndexTable.none { flags.insert(.past) }
        if lease != 0 { flags.insert(.lease) }
        return flags
    }

    private var age: UInt64 { UInt64(bitPattern: revision.main &- createRevision) }

    var packedBytes: Int {
        let flags = flags
        var bytes = ProtobufSize.varint(UInt64(revision.main))
        if flags.contains(.sub) { bytes += ProtobufSize.varint(UInt64(revision.sub)) }
        if !flags.contains(.first) {
            bytes += ProtobufSize.varint(age) + ProtobufSize.varint(UInt64(bitPattern: version))
        }
        return bytes + (flags.contains(.past) ? 4 : 0) + (flags.contains(.lease) ? 8 : 0)
    }

    /// Writes the packed form, which takes `packedBytes` bytes, at `start`.
    func pack(to start: UnsafeMutableRawPointer) {
        let flags = flags
        var end = Varint.write(UInt64(revision.main), to: start)
        if flags.contains(.sub) { end = Varint.write(UInt64(revision.sub), to: end) }
        if !flags.contains(.first) {
            end = Varint.write(age, to: end)
            end = Varint.write(UInt64(bitPattern: version), to: end)
        }
        if flags.contains(.past) {
            end.storeBytes(of: past, as: UInt32.self)
            end += 4
        }
        if flags.contains(.lease) { end.storeBytes(of: lease, as: Int64.self) }
    }

    init(packed start: UnsafeRawPointer, _ flags: StateFlags) {
        var position = start
        let main = Int64(bitPattern: Varint.read(&position))
        let sub = flags.contains(.sub) ? Int64(bitPattern: Varint.read(&position)) : 0
        revision = Revision(main: main, sub: sub)
        if flags.contains(.tombstone) {
            isTombstone = true
        } else if flags.contains(.first) {
            createRevision = main
            version = 1
        } else {
            createRevision = main &- Int64(bitPattern: Varint.read(&position))
            version = Int64(bitPattern: Varint.read(&position))
        }
        if flags.contains(.past) {
            past = position.loadUnaligned(as: UInt32.self)
            position += 4
        }
        if flags.contains(.lease) { lease = position.loadUnaligned(as: Int64.self) }
    }
}

/// Numbers with seven bits in each byte, least significant first, as in Protobuf. Always inlined,
/// because every access to a key of the index reads or writes several of them.
enum Varint {
    /// Writes `value` at `start`, and returns the end of the written bytes.
    @inline(__always)
    static func write(_ value: UInt64, to start: UnsafeMutableRawPointer)
        -> UnsafeMutableRawPointer
    {
        var rest = value
        var end = start
        while rest >= 0x80 {
            end.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
            end += 1
            rest >>= 7
        }
        end.storeBytes(of: UInt8(rest), as: UInt8.self)
        return end + 1
    }

    /// Reads a number that `write` has written, and moves `position` to its end.
    @inline(__always)
    static func read(_ position: inout UnsafeRawPointer) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            let byte = position.load(as: UInt8.self)
            position += 1
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
    }
}
