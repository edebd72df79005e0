//  The saved key index, compared with the one that the records of the database give.

import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Saved index", .oneAtATime)
struct SavedIndexTests {
    @Test(
        "after a crash at any time, the index is that of the database",
        arguments: CrashMode.allCases, 1...4 as ClosedRange<UInt64>)
    func crashes(mode: CrashMode, seed: UInt64) throws {
        var run = try SavedIndexRun(mode: mode, seed: seed)
        for _ in 0..<1_000 { try run.step() }
        #expect(run.uses > 3, "too few startups have used a saved index")
    }

    @Test("revisions that were written during a save are not used again")
    func writesDuringSave() throws {
        var run = try SavedIndexRun(mode: .drop, seed: 1)
        for number in 0..<300 { try run.put("key\(number % 200)") }
        // After all others, so that the file contains its last revision.
        try run.saveAll(writing: "last")
        try run.reopen()
        #expect(run.uses == 1)
    }

    @Test("leaves may be split during a save, and emptied by a later compaction")
    func manyLeaves() throws {
        var run = try SavedIndexRun(mode: .drop, seed: 1, changesMin: 2_000)
        var random = RandomSource(seed: 1)
        func key() -> String {
            let number = random.below(4_000)
            return "\(number % 10)/\(number)" + String(repeating: "x", count: number % 9 * 70)
        }
        for _ in 0..<3_000 { try run.put(key()) }
        try run.delete("3", to: "5")
        while try !run.advanceSave() { for _ in 0..<5 { try run.put("0/" + key()) } }
        try run.backend.commit()
        try run.reopen()
        try run.store.beginCompaction(at: run.store.reader.currentRevision)
        while !run.store.compactStep(limit: 100) {}
        try run.backend.commit()
        try run.reopen()
        for _ in 0..<1_000 { try run.put(key()) }
        try run.check()
        #expect(run.uses == 2)
    }

    @Test("the layout of leaves matches the version mark of the file format")
    func layout() {
        var index = TreeIndex()
        for number: Int64 in 1...5 {
            Bytes("prefix/\(number * 7 % 3)/key").withUnsafeBytes {
                _ = index.put(
                    $0, at: Revision(main: number * 100, sub: number % 2), lease: number % 3)
            }
        }
        var block = IndexBlockEncoder()
        block.append(IndexLeaf(index.root), index.pasts)
        var crc: UInt32 = 0
        _ = block.finish(&crc)
        // A new layout needs a new mark; otherwise a startup would misread older files.
        #expect("\(IndexFile.mark.text) \(crc)" == "etcdidx3 4112389076")
    }

    @Test("a block with a valid checksum and a wrong length is rejected")
    func shortBlock() throws {
        var index = TreeIndex()
        for (main, key) in [(1, "a"), (2, "a"), (3, String(repeating: "b", count: 600))] {
            Bytes(key).withUnsafeBytes {
                _ = index.put($0, at: Revision(main: Int64(main), sub: 0), lease: 0)
            }
        }
        var block = IndexBlockEncoder()
        block.append(IndexLeaf(index.root), index.pasts)
        let content = block.bytes.dropFirst(IndexFile.blockHeadBytes)
        for length in 1...content.count {
            let header = IndexFile.header(1)
            let part = Array(content.prefix(length))
            let crc = CRC32C.checksum(Bytes(header + part))
            let head = [UInt32(length), crc].flatMap {
                withUnsafeBytes(of: $0.littleEndian, Array.init)
            }
            let disk = SimulatedDisk([
                "/file": header + head + part + IndexBlockEncoder.end(keys: 2, crc)
            ])
            let file = try disk.open("/file", .read, permissions: 0o600)
            let saved = SavedIndex(id: 1, first: 3, last: 3, scheduled: -1, finished: -1)
            let keys = try? IndexFileReader.read(file, saved, without: RemovedRevisions()).keyCount
            #expect(keys == (length == content.count ? 2 : nil))
        }
    }

    @Test("a corrupted file is noticed, and the records are read instead")
    func corruption() throws {
        var run = try SavedIndexRun(mode: .drop, seed: 1)
        for number in 0..<300 { try run.put("key\(number % 200)") }
        try run.saveAll()
        for number in 0..<20 { try run.put("later\(number)") }
        try run.reopen()
        #expect(run.store.savedIndexProblem == nil && run.uses == 1)
        let path = try #require(try run.disk.list("/index").first.map { "/index/" + $0 })
        let intact = try #require(run.disk[path])
        var images = (0..<60).map { number in
            var image = intact
            image[number * 997 % image.count] ^= 1 << (number % 8)
            return image
        }
        images += [0, 7, 16, 24, intact.count / 2, intact.count - 1].map { Array(intact[..<$0]) }
        // Blocks of another file.
        images.append(intact[..<16] + intact[16...].reversed())
        for image in images {
            run.disk[path] = image
            try run.reopen()
            #expect(run.store.savedIndexProblem != nil && run.uses == 1)
        }
        run.disk[path] = intact
        try run.reopen()
        #expect(run.store.savedIndexProblem == nil && run.uses == 2)
    }

    @Test("a database that another program has compacted does not use the file")
    func otherProgram() throws {
        var run = try SavedIndexRun(mode: .drop, seed: 2)
        for number in 0..<300 { try run.put("key\(number % 200)") }
        try run.saveAll()
        let others = try MVCCStore.open(backend: run.backend)
        let leases = FakeLeases()
        leases.reset(from: others)
        _ = try others.deleteRange(DeleteRangeRequest(key: Bytes("key1")), leases: leases)
        try others.beginCompaction(at: others.reader.currentRevision)
        while !others.compactStep(limit: 100) {}
        try run.backend.commit()
        try run.reopen()
        #expect(run.store.savedIndexProblem != nil && run.uses == 0)
    }

    @Test("a replaced database does not use the file of the previous one")
    func replacedDatabase() throws {
        var run = try SavedIndexRun(mode: .drop, seed: 3)
        for number in 0..<100 { try run.put("old\(number)") }
        try run.saveAll()
        var other = try SavedIndexRun(mode: .drop, seed: 4)
        for number in 0..<100 { try other.put("new\(number)") }
        try other.saveAll()
        other.backend.close()
        run.disk["/db.received"] = other.disk["/db"]
        run.store.willReplace()
        try run.backend.replaceFile(with: "/db.received")
        try run.store.restore()
        try run.check()
        #expect(run.uses == 0 && run.store.savedIndexProblem == nil)
        #expect(try run.disk.list("/index").isEmpty)
    }

    @Test("removed revisions are encoded and found")
    func removedRevisions() {
        var random = RandomSource(seed: 3)
        let all = (0..<2_000).map { _ in
            Revision(main: Int64(random.below(1 << 40)), sub: Int64(random.below(300)))
        }
        let known = all[..<1_000].sorted()
        var decoded: [Revision] = []
        for start in stride(from: 0, to: 1_000, by: 100) {
            RemovedRevisions.encode(Array(known[start..<start + 100]))
                .withUnsafeBytes { RemovedRevisions.decode($0, into: &decoded) }
        }
        #expect(decoded == known)
        let removed = RemovedRevisions(decoded.reversed())
        #expect(known.allSatisfy { removed.contains($0) })
        let others = Set(all).subtracting(known)
        #expect(others.allSatisfy { !removed.contains($0) })
    }
}

/// A store on a disk that loses unsynced data.
struct SavedIndexRun {
    let disk = SimulatedDisk()
    private(set) var backend: Backend
    private(set) var store: MVCCStore
    /// The number of startups that have used a saved index.
    private(set) var uses = 0
    private let mode: CrashMode
    private let changesMin: Int
    private var random: RandomSource
    private let leases = FakeLeases([1, 2])
    private var save: IndexSave?

    init(mode: CrashMode, seed: UInt64, changesMin: Int? = nil) throws {
        self.mode = mode
        random = RandomSource(seed: seed)
        let changesMin = changesMin ?? (seed % 2 == 0 ? 10 : 60)
        self.changesMin = changesMin
        (backend, store) = try Self.open(disk, random.split(), changesMin: changesMin)
    }

    private static func open(
        _ disk: SimulatedDisk, _ random: RandomSource, changesMin: Int
    ) throws -> (Backend, MVCCStore) {
        let backend = try Backend.open(
            path: "/db", in: disk, buckets: [StoreBuckets.key, StoreBuckets.meta],
            settings: Backend.Settings())
        var settings = MVCCStore.Settings()
        settings.savedChangesMin = changesMin
        settings.savedStepBytes = 100
        let store = try MVCCStore.open(
            backend: backend, settings: settings,
            savedIn: IndexFiles(directory: "/index", in: disk), random: random)
        return (backend, store)
    }

    mutating func step() throws {
        switch random.below(40) {
        case 0: try crash()
        case 1...3: try backend.commit()
        case 4...11: try advanceSave()
        case 12: compact()
        case 13...16: _ = store.compactStep(limit: 1 + random.below(20))
        case 17...20: try delete(makeKey(), to: random.oneIn(3) ? makeKey() : "")
        case 21...23:
            let keys = Set((0..<1 + random.below(5)).map { _ in makeKey() }).sorted()
            _ = try store.txn(
                TxnRequest(success: keys.map { .put($0, "v") }), leases: leases)
        default: try put(makeKey())
        }
    }

    private mutating func makeKey() -> String {
        let number = random.below(150)
        return number == 7 ? String(repeating: "long", count: 300) : "key\(number)"
    }

    mutating func put(_ key: String) throws {
        _ = try store.put(
            PutRequest(key: Bytes(key), value: Bytes("v"), lease: Int64(random.below(3))),
            leases: leases)
    }

    func delete(_ key: String, to end: String) throws {
        _ = try store.deleteRange(
            DeleteRangeRequest(key: Bytes(key), rangeEnd: Bytes(end)), leases: leases)
    }

    private mutating func compact() {
        let revisions = Int(store.reader.currentRevision - store.reader.compactRevision)
        let revision = store.reader.currentRevision - Int64(random.below(revisions + 1))
        // Fails for revisions that are compacted already.
        try? store.beginCompaction(at: revision)
    }

    /// Executes a step of a save, and begins one if necessary. Returns whether a file is complete.
    @discardableResult
    mutating func advanceSave() throws -> Bool {
        guard let current = save.take() ?? store.beginIndexSave() else { return false }
        switch current.next() {
        case .partial(let next): save = next
        case .complete(let complete):
            guard store.accept(complete) else { return false }
            save = complete
            return true
        case .finished, .obsolete: break
        case .failed(let error): throw error
        }
        return false
    }

    /// Saves the index and commits the database. Writes `key` after each step of the save.
    mutating func saveAll(writing key: String? = nil) throws {
        while try !advanceSave() { if let key { try put(key) } }
        try backend.commit()
        try advanceSave()
    }

    private mutating func crash() throws {
        disk.crash(mode, random: &random)
        try start()
    }

    /// Ends the process and starts it again, without commit.
    mutating func reopen() throws {
        backend.close()
        disk.endProcess()
        try start()
    }

    private mutating func start() throws {
        save = nil
        (backend, store) = try Self.open(disk, random.split(), changesMin: changesMin)
        leases.reset(from: store)
        if store.saving?.saved != nil { uses += 1 }
        try check()
    }

    /// Compares the store with the records of its database.
    func check() throws {
        let content = try StoreContent(of: backend, savedIn: nil)
        #expect(store.reader.currentRevision == content.currentRevision)
        #expect(store.reader.compactRevision == content.compactRevision)
        let expected = content.takeIndex()
        let found = store.reader.state.read { state in
            #expect(state.index.problems() == [])
            return state.index.lines
        }
        #expect(found == expected.lines)
    }
}

extension TreeIndex {
    /// One line for each key, with its state and replaced revisions.
    fileprivate var lines: [String] {
        var lines: [String] = []
        var position: [UInt8]? = []
        while let key = position {
            let (leaf, next) = key.withUnsafeBytes { self.leaf(for: $0) }
            for slot in 0..<leaf.node.count {
                var state = leaf.state(slot)
                let past = pasts[state.past]
                state.past = KeyIndexTable.none
                var line = "\(String(decoding: leaf.key(slot), as: UTF8.self)) \(state)"
                past.forEach { line += " \($0)" }
                lines.append(line)
            }
            position = next
        }
        return lines
    }
}
