//  Files in memory. A crash loses unsynced data as on a real disk: content by file and sector,
//  names by directory. Tests can observe operations, delay them and make them fail.

package import RuntimeCore

/// What a crash does to writes that were not fsynced.
package enum CrashMode: Sendable, CaseIterable {
    /// All unsynced changes are lost.
    case drop
    /// Each unsynced change is kept or lost, and writes may lose single sectors.
    case tear
    /// As `tear`, and a lost sector may contain garbage.
    case corrupt
}

/// An operation that changes a file or a name.
package struct DiskOperation: Sendable {
    package enum Kind: Sendable {
        case open, write, resize, sync, close, rename, syncDirectory
    }

    package let kind: Kind
    package let path: String
    /// The offset of a write.
    package var offset = 0
    /// The size of a write, or the new size of a file.
    package var count = 0
}

/// The files of one member. For one thread at a time, which the compiler cannot check.
package final class SimulatedDisk: FileSystem, @unchecked Sendable {
    /// The reason in the errors of `intercept` and `interceptRead`.
    package static let rejection = "rejected by the test"
    static let sectorBytes = 512
    /// The maximum size of a mapped file.
    static let mappingBytesMax = 64 << 20

    package final class Inode {
        /// The content that programs see.
        package fileprivate(set) var current: [UInt8] = []
        /// The content that survives every crash.
        package fileprivate(set) var durable: [UInt8] = []
        var unsynced: [Change] = []
        /// The sectors whose reads fail until they are written.
        var unreadable: [Range<Int>] = []
        var isLocked = false
        var mappings: [WeakMapping] = []
        let permissions: UInt32

        init(permissions: UInt32) { self.permissions = permissions }

        func copy() -> Inode {
            let copy = Inode(permissions: permissions)
            copy.current = current
            copy.durable = durable
            copy.unsynced = unsynced
            copy.unreadable = unreadable
            return copy
        }
    }

    struct WeakMapping {
        weak var mapping: SimulatedMapping?
    }

    enum Change {
        case write(offset: Int, bytes: [UInt8])
        case resize(Int)
    }

    enum Node {
        case directory
        case file(Inode)
    }

    /// A change of names. It becomes durable when one of its directories is fsynced.
    enum Naming {
        case link(path: String, Node)
        case unlink(path: String)
        case rename(source: String, destination: String)
    }

    var entries: [String: Node] = ["/": .directory]
    var durableEntries: [String: Node] = ["/": .directory]
    var namings: [Naming] = []
    private(set) var generation = 0

    /// The maximum size of all files together. A full disk rejects operations that extend a file.
    package var capacity = Int.max
    /// How many bytes can still be written, over existing content as well, as on a copy-on-write
    /// file system.
    package var writableBytes = Int.max
    /// If set, one fsync of a file fails after this number of successful ones.
    package var syncsBeforeFailure: Int?
    /// An injected bug that the checkers must find: an fsync has no effect.
    package var liesAboutSync = false
    /// Called before each operation, which fails if this returns an error. A write that fails
    /// stores its first half.
    package var intercept: ((DiskOperation) -> FileError.Kind?)?
    /// Called with the path before each read of a file, which fails if this returns an error.
    package var interceptRead: ((String) -> FileError.Kind?)?
    /// Whether the operations that `intercept` rejects fail as on Linux. A write then ends at the
    /// boundary of a sector. After an fsync, the writes that it was to store stay readable until
    /// `discardCache`, but no later fsync stores them.
    package var failsLikeLinux = false
    /// The page size that new mappings report, whatever that of the host is.
    package var kernelPageSize = 4_096

    /// - Parameter files: durable content by path, in the root directory.
    package init(_ files: [String: [UInt8]] = [:]) {
        for (path, content) in files { self[path] = content }
    }

    /// Copies content, names and unsynced changes. No file of the copy is open.
    package init(copying other: SimulatedDisk) { restore(from: other) }

    /// Replaces content, names and unsynced changes by copies of another disk's. Open files become
    /// invalid.
    package func restore(from other: SimulatedDisk) {
        generation += 1
        var copies: [ObjectIdentifier: Inode] = [:]
        func copy(_ node: Node) -> Node {
            guard case .file(let inode) = node else { return node }
            let made = copies[ObjectIdentifier(inode)] ?? inode.copy()
            copies[ObjectIdentifier(inode)] = made
            return .file(made)
        }
        entries = other.entries.mapValues(copy)
        durableEntries = other.durableEntries.mapValues(copy)
        namings = other.namings.map { naming in
            if case .link(let path, let node) = naming {
                .link(path: path, copy(node))
            } else {
                naming
            }
        }
    }

    package func inode(_ path: String) -> Inode? {
        if case .file(let inode)? = entries[path] { inode } else { nil }
    }

    /// Returns the parts of a file that its mappings have prefetched since the last call.
    package func takePrefetched(_ path: String) -> [Range<Int>] {
        (inode(path)?.mappings ?? []).compactMap(\.mapping).flatMap { mapping in
            mapping.prefetched.withLock { ranges in
                defer { ranges = [] }
                return ranges
            }
        }
    }

    /// The content of a file that programs see. A new value is durable at once and visible in
    /// mappings; `nil` deletes the file.
    package subscript(path: String) -> [UInt8]? {
        get { inode(path)?.current }
        set {
            guard let newValue else {
                entries[path] = nil
                durableEntries[path] = nil
                return
            }
            let inode = inode(path) ?? Inode(permissions: 0o600)
            inode.current = newValue
            inode.durable = newValue
            inode.unsynced = []
            for each in inode.mappings { each.mapping?.update(newValue, at: 0, of: inode) }
            entries[path] = .file(inode)
            durableEntries[path] = .file(inode)
        }
    }

    /// Makes operations of these kinds fail after `count` successful ones, until `intercept` is
    /// `nil`.
    package func reject(
        _ kinds: Set<DiskOperation.Kind>, after count: Int = 0,
        with error: FileError.Kind = .noSpace
    ) {
        var left = count
        intercept = { operation in
            guard kinds.contains(operation.kind) else { return nil }
            left -= 1
            return left < 0 ? error : nil
        }
    }

    func check(_ operation: @autoclosure () -> DiskOperation) throws(FileError) {
        guard let intercept else { return }
        let made = operation()
        guard let kind = intercept(made) else { return }
        throw FileError(
            kind: kind, operation: "\(made.kind)", path: made.path,
            reason: SimulatedDisk.rejection)
    }

    // MARK: corruption

    /// The sectors of a file whose content is durable, and not only zeros.
    package func syncedSectors(of path: String) -> [Range<Int>] {
        guard let inode = inode(path) else { return [] }
        let size = min(inode.current.count, inode.durable.count)
        let zeros = [UInt8](repeating: 0, count: Self.sectorBytes)
        return stride(from: 0, to: size, by: Self.sectorBytes)
            .map { $0..<min(size, $0 + Self.sectorBytes) }
            .filter {
                inode.durable[$0] != zeros[..<$0.count] && inode.durable[$0] == inode.current[$0]
            }
    }

    /// Changes one of the `syncedSectors`, on the device and in the cache.
    ///
    /// - Parameter bytes: `nil` makes reads of the sector fail. Mapped memory keeps its content.
    package func corrupt(_ path: String, at offset: Int, with bytes: [UInt8]?) {
        guard let inode = inode(path) else { return }
        if let bytes {
            write(bytes, at: offset, in: &inode.current)
            write(bytes, at: offset, in: &inode.durable)
        } else {
            inode.unreadable.append(offset..<offset + Self.sectorBytes)
        }
        for each in inode.mappings { each.mapping?.update(bytes ?? [], at: offset, of: inode) }
    }

    // MARK: crash

    /// Ends the process that uses the disk: its open files become invalid, unsynced data stays.
    package func endProcess() {
        generation += 1
        for case .file(let inode) in entries.values {
            inode.isLocked = false
            inode.mappings = []
        }
    }

    /// Loses all unsynced data.
    package func losePower() {
        var random = RandomSource(seed: 0)
        crash(.drop, random: &random)
    }

    /// Loses power. Open files become invalid, and only durable data is certain to survive.
    ///
    /// - Parameter sparing: a directory whose files may be torn, but get no garbage.
    package func crash(_ mode: CrashMode, sparing: String? = nil, random: inout RandomSource) {
        generation += 1
        if mode != .drop {
            // A journal preserves the order of names: some prefix of the changes survives.
            let survivors = random.below(namings.count + 1)
            for naming in namings.prefix(survivors) { apply(naming, to: &durableEntries) }
        }
        namings = []
        entries = pruned(durableEntries)
        durableEntries = entries
        for path in entries.keys.sorted() {
            guard case .file(let inode) = entries[path]! else { continue }
            let isSpared = mode == .corrupt && sparing.map(path.hasPrefix) ?? false
            crash(inode, isSpared ? .tear : mode, random: &random)
        }
    }

    private func crash(_ inode: Inode, _ mode: CrashMode, random: inout RandomSource) {
        var image = inode.durable
        if mode != .drop {
            for change in inode.unsynced {
                if random.oneIn(2) { continue }
                switch change {
                case .resize(let size):
                    resize(&image, to: size)
                case .write(let offset, let bytes):
                    keep(bytes, at: offset, in: &image, mode, random: &random)
                }
            }
        }
        inode.current = image
        inode.durable = image
        inode.unsynced = []
        inode.isLocked = false
    }

    /// Stores a write sector by sector, except for lost ones.
    private func keep(
        _ bytes: [UInt8], at offset: Int, in image: inout [UInt8], _ mode: CrashMode,
        random: inout RandomSource
    ) {
        let isTorn = random.oneIn(2)
        var position = 0
        while position < bytes.count {
            let sectorEnd =
                ((offset + position) / SimulatedDisk.sectorBytes + 1) * SimulatedDisk.sectorBytes
            let end = min(bytes.count, sectorEnd - offset)
            if isTorn, random.oneIn(3) {
                if mode == .corrupt, random.oneIn(2) {
                    let garbage = (position..<end).map { _ in UInt8(random.below(256)) }
                    write(garbage, at: offset + position, in: &image)
                }
            } else {
                write(Array(bytes[position..<end]), at: offset + position, in: &image)
            }
            position = end
        }
    }

    private func pruned(_ all: [String: Node]) -> [String: Node] {
        all.filter { path, _ in
            var parent = SimulatedDisk.parent(of: path)
            while parent != "/" {
                guard case .directory? = all[parent] else { return false }
                parent = SimulatedDisk.parent(of: parent)
            }
            return true
        }
    }

    // MARK: files

    /// The size of all files together.
    package var usedBytes: Int {
        entries.values.reduce(0) { sum, node in
            guard case .file(let inode) = node else { return sum }
            return sum + inode.current.count
        }
    }

    func write(_ bytes: [UInt8], to inode: Inode, at offset: Int, path: String)
        throws(FileError)
    {
        let growth = max(0, offset + bytes.count - inode.current.count)
        if growth > 0, capacity != Int.max, usedBytes + growth > capacity {
            throw noSpace("write", path)
        }
        do throws(FileError) {
            try check(
                DiskOperation(kind: .write, path: path, offset: offset, count: bytes.count))
        } catch {
            var stored = bytes.count / 2
            if failsLikeLinux { stored -= min(stored, (offset + stored) % Self.sectorBytes) }
            store(Array(bytes.prefix(stored)), to: inode, at: offset)
            throw error
        }
        guard bytes.count <= writableBytes else {
            store(Array(bytes.prefix(writableBytes)), to: inode, at: offset)
            writableBytes = 0
            throw noSpace("write", path)
        }
        if writableBytes != Int.max { writableBytes -= bytes.count }
        store(bytes, to: inode, at: offset)
    }

    private func store(_ bytes: [UInt8], to inode: Inode, at offset: Int) {
        inode.unreadable.removeAll { $0.overlaps(offset..<offset + bytes.count) }
        write(bytes, at: offset, in: &inode.current)
        for each in inode.mappings { each.mapping?.update(bytes, at: offset, of: inode) }
        inode.unsynced.append(.write(offset: offset, bytes: bytes))
    }

    private func noSpace(_ operation: String, _ path: String) -> FileError {
        FileError(
            kind: .noSpace, operation: operation, path: path, reason: "No space left on device")
    }

    func resize(_ inode: Inode, to size: Int, path: String) throws(FileError) {
        try check(DiskOperation(kind: .resize, path: path, count: size))
        let growth = size - inode.current.count
        if growth > 0, writableBytes == 0 || capacity != Int.max && usedBytes + growth > capacity {
            throw noSpace("fallocate", path)
        }
        resize(&inode.current, to: size)
        inode.unreadable.removeAll { $0.lowerBound >= size }
        for each in inode.mappings {
            let zeros = [UInt8](repeating: 0, count: max(0, growth))
            each.mapping?.update(zeros, at: size - zeros.count, of: inode)
        }
        inode.unsynced.append(.resize(size))
    }

    /// An injected bug that the checkers must find: truncates a file for good before its earlier
    /// writes are durable.
    package func truncateEarly(_ path: String, to size: Int) {
        guard let inode = inode(path) else { return }
        inode.current.removeLast(max(0, inode.current.count - size))
        inode.durable.removeLast(max(0, inode.durable.count - size))
    }

    func map(_ inode: Inode, capacity: Int) -> SimulatedMapping {
        let mapping = SimulatedMapping(
            capacity: min(capacity, SimulatedDisk.mappingBytesMax), of: inode,
            kernelPageSize: kernelPageSize)
        inode.mappings.removeAll { $0.mapping == nil }
        inode.mappings.append(WeakMapping(mapping: mapping))
        return mapping
    }

    func sync(_ inode: Inode, path: String) throws(FileError) {
        do throws(FileError) {
            try check(DiskOperation(kind: .sync, path: path))
        } catch {
            // The journal of the file system still records the size.
            if failsLikeLinux { inode.unsynced = [.resize(inode.current.count)] }
            throw error
        }
        if let left = syncsBeforeFailure {
            syncsBeforeFailure = left > 0 ? left - 1 : nil
            if left == 0 {
                throw FileError(
                    kind: .inputOutput, operation: "fdatasync", path: path,
                    reason: "Input/output error")
            }
        }
        if liesAboutSync { return }
        apply(exchange(&inode.unsynced, with: []), to: &inode.durable)
    }

    /// Forgets the writes that a failed fsync has lost. Pages that are mapped stay, as on Linux.
    func discardCache(of inode: Inode) {
        guard failsLikeLinux, inode.mappings.allSatisfy({ $0.mapping == nil }) else { return }
        inode.current = inode.durable
        apply(inode.unsynced, to: &inode.current)
    }

    private func apply(_ changes: [Change], to image: inout [UInt8]) {
        for change in changes {
            switch change {
            case .resize(let size): resize(&image, to: size)
            case .write(let offset, let bytes): write(bytes, at: offset, in: &image)
            }
        }
    }

    private func write(_ bytes: [UInt8], at offset: Int, in image: inout [UInt8]) {
        if image.count < offset + bytes.count { resize(&image, to: offset + bytes.count) }
        image.replaceSubrange(offset..<offset + bytes.count, with: bytes)
    }

    private func resize(_ image: inout [UInt8], to size: Int) {
        if size < image.count {
            image.removeLast(image.count - size)
        } else {
            image += [UInt8](repeating: 0, count: size - image.count)
        }
    }
}
