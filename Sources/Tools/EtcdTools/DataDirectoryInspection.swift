//  Inspects all files of a data directory and checks their consistency, without changing anything.

import EtcdBackend
package import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
package import EtcdToolSupport
package import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix

/// The state of a data directory as a starting member would find it, with all problems of its
/// files.
package struct DataDirectoryInspection {
    struct Database: Sendable, Equatable {
        let path: String
        var sizeBytes = 0
        /// `nil` if the content cannot be read.
        var revision: Int64?
        /// The applied index of the database.
        var applied = LogIndex(0)
    }

    let directory: DataDirectory
    private(set) var log: WALInspection?
    /// The snapshot that the member would use at startup.
    private(set) var snapshot: (path: String, metadata: SnapshotMetadata)?
    private(set) var database: Database?
    package private(set) var findings: [FileProblem] = []
    /// The repair that loses the least data; `nil` if the files are intact, or if no repair is
    /// possible.
    package private(set) var remedy: Remedy?
    private var isRemoved = false
    private let files = PosixFileSystem()
    /// The newest snapshot that the WAL refers to, if its file is missing.
    private var missingSnapshot: (path: String, index: LogIndex)?

    var problemCount: Int { findings.count { [.corruption, .misplaced].contains($0.severity) } }

    /// Whether the files are intact; `nil` if some were not found, and the others have no problem.
    var isSound: Bool? { problemCount > 0 ? false : isComplete ? true : nil }

    private var isComplete: Bool { !findings.contains { $0.severity == .unchecked } }

    /// Whether a member could start. It can if only files that it does not read are corrupted.
    var canStart: Bool {
        remedy?.canStart
            ?? !findings.contains { $0.severity == .corruption && !$0.path.hasSuffix(".snap") }
    }

    /// Reads and checks all files.
    ///
    /// - Throws: if the directory does not exist or a member is using it.
    package init(_ directory: DataDirectory) throws(ToolError) {
        self.directory = directory
        let hasMember: Bool
        do throws(FileError) {
            let root = try files.info(directory.root)
            guard root?.isDirectory == true else {
                throw FileError(
                    kind: root == nil ? .notFound : .notDirectory, operation: "open",
                    path: directory.root,
                    reason: root == nil ? "No such file or directory" : "Not a directory")
            }
            hasMember = try files.info("\(directory.root)/member") != nil
        } catch {
            throw ToolError(error)
        }
        if let misplaced = MisplacedWAL(directory, in: files) {
            add(.misplaced, directory.wal, misplaced.problem)
            add(.note, directory.wal, "move nothing unless the member is set to use this path")
            remedy = misplaced.remedy
            try readDatabase()
            return
        }
        try readWAL()
        if hasMember {
            try readSnapshots()
            try readDatabase()
        } else {
            add(.unchecked, directory.root, "it has no subdirectory member" + nearbyDirectoryHint)
        }
        if isComplete { try checkStart() }
        let repair = RepairFiles(directory, in: files)
        if let corruption = repair.record.corruption {
            add(
                .corruption, directory.admission,
                "the member has recorded corruption: \(corruption)")
        }
        if isSound != true, !isRemoved, hasMember, log != nil || database != nil {
            remedy = Remedy(
                directory, in: files,
                isDatabaseCorrupted: database != nil && database?.revision == nil)
        }
        if !isComplete { remedy = Remedy(findingFilesOf: directory, ifLost: remedy) }
    }

    /// Names a data directory just above or below the given one; empty if there is none.
    private var nearbyDirectoryHint: String {
        let names = ["..", "../.."] + ((try? files.list(directory.root)) ?? []).sorted()
        let found = names.map { "\(directory.root)/\($0)" }.first {
            (try? files.info(DataDirectory(root: $0, walDirectory: "").snapshots)) != nil
        }
        return found.map { ", but \($0) is a data directory" } ?? ""
    }

    private mutating func add(
        _ severity: FileProblem.Severity, _ path: String, index: LogIndex? = nil, _ text: String
    ) {
        findings.append(FileProblem(severity, path: path, index: index, text))
    }

    // MARK: WAL

    private mutating func readWAL() throws(ToolError) {
        do throws(WALError) {
            let survey = try directory.showingProgress("checking") { () throws(WALError) in
                try WAL.survey(fileSystem: files, directory: directory.wal)
            }
            findings += survey.findings
            log = survey
        } catch {
            guard error.kind == .missing else { throw ToolError(error) }
            add(.unchecked, directory.wal, "there is no WAL")
        }
    }

    // MARK: Snapshots

    private mutating func readSnapshots() throws(ToolError) {
        let snapshotter = Snapshotter(fileSystem: files, directory: directory.snapshots)
        let found: [(path: String, content: Result<Snapshot, Snapshotter.Corruption>)]
        do throws(WALError) {
            found = try snapshotter.survey()
        } catch {
            guard error.kind == .missing else { throw ToolError(error) }
            add(
                log == nil ? .unchecked : .corruption, directory.snapshots,
                "the directory is missing")
            return
        }
        let noted = log?.usableSnapshots ?? []
        for (path, content) in found {
            switch content {
            case .failure(let corruption):
                add(.corruption, path, corruption.description)
            case .success where log == nil: break
            case .success(let file):
                let metadata = file.metadata
                let isNoted = noted.contains {
                    $0.index == metadata.index && $0.term == metadata.term
                }
                if !isNoted {
                    add(.note, path, "not recorded in the WAL; the member ignores this snapshot")
                } else if file.data.isEmpty {
                    add(
                        .note, path,
                        "sent by etcd 3.8; at startup the member list is read from the database"
                    )
                } else if snapshot == nil {
                    snapshot = (path, metadata)
                    checkStore(file, path)
                }
            }
        }
        if let newest = noted.max(by: { $0.index < $1.index }),
            newest.index > snapshot?.metadata.index ?? 0
        {
            let path = snapshotter.path(of: newest)
            if !findings.contains(where: { $0.path == path }) {
                missingSnapshot = (path, newest.index)
            }
        }
    }

    /// Checks the v2 store and the membership in a snapshot.
    private mutating func checkStore(_ file: Snapshot, _ path: String) {
        switch V2State().restore(file) {
        case .failure(let error):
            add(.corruption, path, index: file.metadata.index, error.description)
        case .success(let cluster):
            if let id = log?.metadata?.nodeID, cluster.isRemoved(MemberID(id)) {
                isRemoved = true
                add(
                    .corruption, path, index: file.metadata.index,
                    "member \(MemberID(id)) was removed from its cluster and can never start again")
            }
        }
    }

    // MARK: Database

    private mutating func readDatabase() throws(ToolError) {
        var path = directory.database
        do throws(FileError) {
            if let snapshot {
                let received = DatabaseRecords.receivedPath(
                    snapshot.metadata.index, in: directory.snapshots)
                if try files.info(received) != nil {
                    add(
                        .note, received,
                        "a database received from the leader; used at startup if it is newer")
                    if try files.info(path) == nil { path = received }
                }
            }
            guard try files.info(path) != nil else {
                add(
                    snapshot == nil ? .note : .corruption, path,
                    "the database is missing"
                        + (snapshot == nil && log != nil
                            ? "; the member rebuilds it from the WAL at startup" : ""))
                return
            }
        } catch {
            throw ToolError(error)
        }
        var found = Database(path: path)
        do throws(BackendError) {
            let backend = try Backend.openReadOnly(
                path: path, in: files, buckets: V3State.buckets)
            defer { backend.close() }
            found.sizeBytes = backend.views.sizeBytes
            // A power failure during a commit can cause this, too. `checkStart` finds out whether
            // the WAL still has the entries of a lost commit.
            if backend.hasInvalidMeta {
                add(.note, path, "one of the two meta pages is invalid; the member uses the other")
            }
            let problems = backend.showingProgress("checking") { backend.check() }
            for problem in problems { add(.corruption, path, problem) }
            if problems.isEmpty { readContent(backend, &found) }
        } catch {
            if case .file(let file) = error { throw ToolError(file) }
            add(.corruption, path, "\(error)")
        }
        database = found
    }

    private mutating func readContent(_ backend: Backend, _ found: inout Database) {
        found.applied = DatabaseRecords.appliedIndex(in: backend)
        if let corruption = SavedV2Keys.corruption(in: backend) {
            add(.note, found.path, "\(corruption); the member cannot use these keys")
        }
        do throws(MVCCError) {
            found.revision = try backend.openStore().reader.currentRevision
        } catch {
            add(.corruption, found.path, "\(error)")
        }
    }

    // MARK: Consistency

    /// Checks that the files fit together. A member refuses to start with files that are each
    /// intact, but do not belong together.
    private mutating func checkStart() throws(ToolError) {
        var needsSnapshotFiles = true
        if canStart {
            do {
                needsSnapshotFiles = try StartPlan(directory, in: files).needsSnapshotFiles
            } catch let mismatch as StorageMismatch {
                add(.corruption, mismatch.path, mismatch.description)
            } catch let error as WALError where error.isCorruption {
                add(.corruption, directory.wal, error.description)
            } catch {
                throw ToolError("\(error)")
            }
        }
        guard let (path, index) = missingSnapshot else { return }
        add(
            needsSnapshotFiles ? .corruption : .note, path, index: index,
            "recorded in the WAL, but missing"
                + (needsSnapshotFiles ? "" : "; the member does not need it"))
    }
}
