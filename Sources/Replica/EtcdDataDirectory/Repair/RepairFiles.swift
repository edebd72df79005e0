//  The changes that a repair makes to a data directory (Admission.md, "Crashes").

import EtcdBackend
import EtcdMembership
import EtcdProto
package import EtcdReplica
import EtcdStateMachine
import EtcdWAL
package import Raft
package import RuntimeCore

/// The file operations of a repair. Each method's changes are durable when it returns, and it
/// tolerates a crash at any point. While the member runs, only `record`, `update`, `rebuilds`,
/// `setAside` and `finish` may be used, one call at a time.
package struct RepairFiles: Sendable {
    /// The number of repairs whose corrupted databases are kept.
    private static let keptCount: UInt32 = 2
    private static let readBytes = 1 << 20

    package let directory: DataDirectory
    private let files: any FileSystem & Sendable

    package init(_ directory: DataDirectory, in files: any FileSystem & Sendable) {
        self.directory = directory
        self.files = files
    }

    /// The file that a process leaves when it crashes with SIGBUS.
    package var busErrorMark: String { "\(directory.member)/bus-error" }
    /// The path at which the database of a peer is received. A startup deletes any file there.
    package var receivedDatabase: String { "\(directory.snapshots)/db.tmp.repair" }
    /// The folders to which the last repair has moved files, for a message; `nil` if it has moved
    /// none. A WAL on another volume stays on that volume, so there may be several.
    package var lastAside: String? {
        let folders =
            [aside] + [directory.wal, directory.snapshots].map { "\($0)/damaged/\(record.count)" }
        let used = folders.filter { (try? files.info($0)) != nil }
        return used.isEmpty ? nil : used.joined(separator: " and ")
    }
    private var aside: String { aside(record.count) }

    /// The admission record; an empty one if there is none, or if it cannot be read.
    package var record: AdmissionRecord { (try? readRecord()) ?? AdmissionRecord() }

    /// Returns an empty record if there is none, or if it fails its checksum.
    package func readRecord() throws(FileError) -> AdmissionRecord {
        var record = try AdmissionRecord.read(from: directory, in: files) ?? AdmissionRecord()
        // A recorded corruption no longer applies once the corrupted files are gone, even if an
        // operator has moved them.
        if let part = record.corruption?.part,
            (try? Bootstrap.hasWAL(directory, in: files)) == false
                || part == .database && StoredDatabase.isMissing(in: directory, files)
        {
            record.corruption = nil
        }
        return record
    }

    /// Changes the admission record, and writes the result unless the file already contains it.
    package func update(_ change: (inout AdmissionRecord) -> Void) throws(FileError) {
        var record = try readRecord()
        let wasValid = record.isValid
        change(&record)
        precondition(record.isValid || !wasValid, "invalid admission record: \(record)")
        if try AdmissionRecord.read(from: directory, in: files) == record { return }
        try record.write(to: directory, in: files)
    }

    /// Records the removal of the member, unless its files are gone or are being deleted.
    /// `kubeadm reset` deletes them right after the removal, and its next join needs an empty
    /// directory.
    package func markRemoved() throws(FileError) {
        var hasFiles: Bool {
            (try? Bootstrap.hasWAL(directory, in: files)) == true
                && !StoredDatabase.isMissing(in: directory, files)
        }
        guard hasFiles else { return }
        try update { $0.wasRemoved = true }
        if hasFiles { return }
        // The deletion has begun during the write, and may have missed the new file. Deleting the
        // directory fails unless it is empty.
        try files.remove(directory.admission)
        try files.remove(directory.member)
    }

    package func origin() -> RepairOrigin { RepairOrigin(directory, in: files) }

    /// Completes an interrupted step. Call it at every startup, before any other file is read.
    package func resume() throws(FileError) {
        try KeptDatabases(beside: directory.snapshots, in: files).undoInterruptedMove()
        // Write the record back, so that a corruption that has ended does not apply to new files.
        guard try readRecord().phase == .emptying else { return try update { _ in } }
        try move(from: directory.wal, as: "wal") { _ in true }
        try move(from: directory.snapshots, as: "snap") { _ in true }
        try move(from: directory.savedIndex, as: "index") { _ in true }
        try update {
            $0.phase = .returning
            $0.corruption = nil
            $0.fetchedIndex = nil
            $0.conflict = nil
            $0.abstention = nil
            $0.wasRemoved = false
        }
    }

    /// Reads the whole database if `busErrorMark` exists, and records corruption if that fails.
    ///
    /// An unreadable sector raises SIGBUS when it is reached through the database's memory mapping.
    /// The signal alone is no proof, because it has other causes, too.
    package func examineBusError() throws(FileError) {
        guard (try? files.info(busErrorMark)) != nil else { return }
        if record.corruption == nil, try files.info(directory.database) != nil {
            let file = try files.open(directory.database, .read, permissions: 0)
            defer { file.close() }
            do throws(FileError) {
                for offset in stride(from: 0, to: try file.size(), by: Self.readBytes) {
                    _ = try file.read(at: offset, count: Self.readBytes)
                }
            } catch {
                guard error.isUnreadable else { throw error }
                try update { $0.corruption = StorageCorruption(.database, "\(error)") }
            }
        }
        try files.remove(busErrorMark)
    }

    /// Returns a message if the volume has too little space for new files in addition to the
    /// current ones; otherwise `nil`.
    ///
    /// - Parameters:
    ///   - databaseBytes: the size of the new database; by default that of the present one.
    ///   - segmentBytes: the size of the two segments with which a new WAL begins; 0 for no WAL.
    package func lackOfRoom(databaseBytes: Int? = nil, segmentBytes: Int = 0) -> String? {
        let database = databaseBytes ?? (try? files.info(directory.database))?.size ?? 0
        let log = 2 * segmentBytes
        let needs =
            directory.hasSeparateWAL
            ? [(directory.root, database), (directory.wal, log)]
            : [(directory.root, min(database, .max - log) + log)]
        for (path, needed) in needs {
            guard let free = files.availableBytes(at: path), free < needed else { continue }
            return "the volume of \(path) has \(SizeText.text(free)) of free space, and the new "
                + "files need \(SizeText.text(needed)) in addition to the current ones. Free some "
                + "space, for example by moving \(directory.member)/damaged to another volume"
        }
        return nil
    }

    // MARK: Without peers

    /// Returns whether the member can rebuild its database from its own WAL. False if an operator
    /// may have put that database there on purpose.
    package func rebuilds(after corruption: StorageCorruption) -> Bool {
        guard corruption.part == .database,
            corruption.evidence == .unreadable || record.isInterruptedRebuild(corruption),
            let log = StartPlan.wholeWAL(of: directory, in: files)
        else { return false }
        guard let backend = try? Backend.openReadOnly(directory.database, in: files)
        else { return true }
        defer { backend.close() }
        return !StoredDatabase(backend).isAhead(of: log.entries)
    }

    /// Moves the database and the snapshot files aside, so that the next startup applies the whole
    /// WAL.
    package func rebuildDatabase(for corruption: StorageCorruption, at unixSeconds: Int)
        throws(FileError)
    {
        try update { begin(.rebuilding, corruption, in: &$0, at: unixSeconds) }
        try move(from: directory.savedIndex, as: "index") { _ in true }
        // Move the database last, because the recorded corruption ends as soon as it is gone.
        try move(from: directory.snapshots, as: "snap") { $0 != directory.database }
        try move(from: directory.snapshots, as: "snap") { _ in true }
        try update {
            $0.corruption = nil
            $0.fetchedIndex = nil
        }
    }

    /// Moves aside a corrupted WAL segment that the running member no longer needs, and all older
    /// segments. etcd reads all segments at startup, and accepts no gap between them.
    package func setAside(_ healed: WALHealing.Finding, at unixSeconds: Int) throws(FileError) {
        let old = try WAL.segments(through: healed.segment, in: directory.wal, fileSystem: files)
        try update { count(&$0, at: unixSeconds) }
        try move(from: directory.wal, as: "wal", where: old.contains)
    }

    // MARK: From peers

    /// Lets the next startup use a WAL that ends before its database, which has applied the entries
    /// up to `applied`. The leader sends the lost entries again, and the member does not vote
    /// meanwhile.
    package func acceptShortWAL(applied: LogIndex, segmentBytes: Int) throws {
        try update { record in
            record.fetchedIndex = applied
            record.abstention = .lostEntries
        }
        // Without snapshot files, as after etcd 3.8, a startup needs the WAL up to the database.
        guard StartPlan.hasShortWAL(directory, in: files) else { return }
        _ = try Bootstrap.continueWAL(of: directory, in: files, segmentBytes: segmentBytes)
    }

    /// Throws unless `receivedDatabase` is intact, lists `member`, and has reached the newest
    /// snapshot in the WAL. If it is too old and from a release before 3.5, the error is a
    /// `StorageMismatch`: the applied index of these releases counts only v3 writes, so waiting may
    /// not help.
    package func checkReceived(member: MemberID) throws {
        let backend = try Backend.openReadOnly(receivedDatabase, in: files)
        defer { backend.close() }
        if let fault = backend.check().first { throw BackendError.corrupt(fault) }
        let database = StoredDatabase(backend)
        guard database.cluster.member(member) != nil else {
            throw BootstrapError(description: "the received database has no member \(member)")
        }
        let snapshots = try? WAL.validSnapshots(fileSystem: files, directory: directory.wal)
        guard let newest = snapshots?.map(\.index).max(), database.applied < newest else { return }
        let reason = "it has not applied entry \(newest) yet"
        if database.recordsTerm { throw BootstrapError(description: reason) }
        throw StorageMismatch(path: receivedDatabase, description: reason)
    }

    /// Moves the database and unreadable snapshot files aside, and puts `receivedDatabase`, which
    /// must be durable, in their place. Does not change the WAL.
    ///
    /// - Returns: false if the member cannot start from the result, and needs a new ID.
    package func installDatabase(for corruption: StorageCorruption, at unixSeconds: Int) throws
        -> Bool
    {
        let applied = try markReceived()
        try keepV2Keys()
        try update { begin(.installing, corruption, in: &$0, at: unixSeconds) }
        let snapshots = try? Snapshotter(fileSystem: files, directory: directory.snapshots).survey()
        let unreadable = (snapshots ?? []).filter { (try? $0.content.get()) == nil }.map(\.path)
        try move(from: directory.savedIndex, as: "index") { _ in true }
        try move(from: directory.snapshots, as: "snap") {
            $0 == directory.database || unreadable.contains($0)
        }
        try update {
            $0.corruption = corruption
            $0.fetchedIndex = applied
        }
        try files.rename(receivedDatabase, to: directory.database)
        try files.syncDirectory(directory.snapshots)
        do {
            _ = try StartPlan(directory, in: files)
        } catch {
            if StorageCorruption(found: error) == nil { throw error }
            return false
        }
        try update {
            $0.phase = .returning
            $0.corruption = nil
        }
        return true
    }

    /// Moves WAL and database aside, so that the next startup joins under a new ID.
    package func setAllAside(
        for corruption: StorageCorruption, as rejoin: Rejoin, at unixSeconds: Int
    )
        throws(FileError)
    {
        var corruption = corruption
        corruption.part = .log
        try update { record in
            begin(.emptying, corruption, in: &record, at: unixSeconds)
            var rejoin: Rejoin = rejoin
            rejoin.hadAddedItself = record.rejoin?.hadAddedItself ?? record.hasAddedItself
            record.rejoin = rejoin
            record.founder = nil
            record.verdict = [:]
        }
        try resume()
    }

    /// Moves intact files aside at the request of an operator, so that the member returns with the
    /// data of its peers.
    ///
    /// - Parameter asVoter: whether the member rejoins as a voter, through the peers in its
    ///   settings, whatever its files say. The files of a member that was removed during its join
    ///   list no peers.
    package func giveUp(at unixSeconds: Int, asVoter: Bool = false) throws {
        // The files are gone already: the cluster has removed the member while it waited to rejoin.
        if record.rejoin != nil, try !Bootstrap.hasWAL(directory, in: files) {
            return try update {
                $0.rejoin?.hasBegun = true
                $0.wasRemoved = false
            }
        }
        let origin = origin()
        let others = origin.members.filter { $0.id != origin.localID }
        guard let clusterID = origin.clusterID, asVoter || !others.isEmpty else {
            let problem =
                try Bootstrap.hasWAL(directory, in: files)
                ? "\(directory.root) lists no other members. Move it aside"
                : "there is no WAL in \(directory.wal). Add the member's --wal-dir if it has one. "
                    + "Otherwise move \(directory.root) aside"
            throw BootstrapError(
                description: "\(problem), and start the member with --join. Nothing was changed.")
        }
        if let lack = lackOfRoom(segmentBytes: Limits.walSegmentBytes) {
            throw BootstrapError(description: "\(lack). Nothing was changed.")
        }
        let own = origin.members.first { $0.id == origin.localID } ?? memberBeforeRemoval()
        var rejoin = Rejoin(
            formerID: .none, clusterID: clusterID, peerURLs: others.flatMap(\.peerURLs),
            isLearner: own?.isLearner == true && !origin.wasVoter && !asVoter)
        rejoin.hasBegun = true
        let corruption = StorageCorruption(
            .log, "an operator has given up these files", evidence: .mismatch)
        try setAllAside(for: corruption, as: rejoin, at: unixSeconds)
    }

    /// Returns this member as the WAL last listed it. The database may already have applied its
    /// removal.
    private func memberBeforeRemoval() -> Member? {
        let (cluster, log) = Remedy.salvage(directory, nil, in: files)
        guard let id = log.localID else { return nil }
        let entries = Array(log.entries.prefix { !$0.removes(id) })
        return cluster.applying(entries, upTo: LogIndex(.max)).member(id)
    }

    /// Clears all recorded problems, because an operator has made these files a cluster of their
    /// own.
    package func continueAlone() throws(FileError) {
        try update {
            $0.corruption = nil
            $0.conflict = nil
            $0.abstention = nil
            $0.rejoin = nil
            $0.replacement = nil
            $0.wasRemoved = false
            $0.verdict = [:]
        }
    }

    /// Ends the repair. The member must have caught up.
    ///
    /// Deletes the databases of older repairs that fail their checksums, because a failing disk
    /// would fill up with them. All other files stay: an intact file may hold the only copy of some
    /// writes.
    package func finish() throws(FileError) {
        try update {
            $0.phase = .idle
            $0.fetchedIndex = nil
        }
        let count = record.count
        for name in (try? files.list("\(directory.member)/damaged")) ?? [] {
            guard let number = UInt32(name), number < count, count - number >= Self.keptCount
            else { continue }
            let path = "\(aside(number))/snap/db"
            if failsChecksums(path) { try files.remove(path) }
        }
    }

    private func failsChecksums(_ database: String) -> Bool {
        do throws(BackendError) {
            let backend = try Backend.openReadOnly(path: database, in: files, buckets: [])
            defer { backend.close() }
            return !backend.check().isEmpty
        } catch {
            if case .corrupt = error { return true }
            return false
        }
    }

    /// Marks `receivedDatabase` as a copy, and returns its applied index.
    private func markReceived() throws(BackendError) -> LogIndex {
        let backend = try Backend.open(receivedDatabase, in: files)
        defer { backend.close() }
        LineageRecord.markCopy(backend)
        try backend.commit()
        return DatabaseRecords.appliedIndex(in: backend)
    }

    private func aside(_ number: UInt32) -> String { "\(directory.member)/damaged/\(number)" }

    /// Copies the v2 keys from the corrupted database into the received one, if they are readable.
    /// If the peers run etcd, the corrupted database may have the only copy of them.
    private func keepV2Keys() throws {
        guard let old = try? Backend.openReadOnly(directory.database, in: files) else { return }
        defer { old.close() }
        try SavedV2Keys.keep(of: old, in: receivedDatabase)
    }

    private func begin(
        _ phase: AdmissionRecord.Phase, _ corruption: StorageCorruption,
        in record: inout AdmissionRecord,
        at now: Int
    ) {
        if record.phase != .installing, !record.isInterruptedRebuild(corruption) {
            count(&record, at: now)
        }
        record.phase = phase
        record.corruption = corruption
    }

    /// Gives a new repair its number.
    private func count(_ record: inout AdmissionRecord, at now: Int) {
        repeat { record.count &+= 1 } while (try? files.info(aside(record.count))) != nil
        record.times = record.recentTimes(at: now) + [now]
    }

    /// Moves the chosen files of `source` to the folder of this repair, one by one, because
    /// `source` may be a mount point. If `source` is on another file system, they go to a folder
    /// inside `source`.
    private func move(from source: String, as folder: String, where isChosen: (String) -> Bool)
        throws(FileError)
    {
        guard try files.info(source) != nil else { return }
        for name in try files.list(source).sorted() where isChosen("\(source)/\(name)") {
            if try files.info("\(source)/\(name)")?.isDirectory != false { continue }
            do throws(FileError) {
                try move(name, from: source, to: "\(aside)/\(folder)")
            } catch {
                guard error.kind == .other else { throw error }
                try move(name, from: source, to: "\(source)/damaged/\(record.count)")
            }
        }
        try files.syncDirectory(source)
    }

    private func move(_ name: String, from source: String, to target: String) throws(FileError) {
        try files.createDirectory(target, permissions: 0o700)
        var parent = target
        // Fsync the three parent directories, which may all be new.
        for _ in 0..<3 {
            parent = parentPath(of: parent)
            try files.syncDirectory(parent)
        }
        // If the name is taken, the corrupted file is there already, and this file has come from a
        // peer.
        let suffix = try files.info("\(target)/\(name)") == nil ? "" : ".fetched"
        try files.rename("\(source)/\(name)", to: "\(target)/\(name)\(suffix)")
        try files.syncDirectory(target)
    }
}
