//  Files of a member that do not fit together, and whether they are corrupted as well.

import EtcdBackend
import EtcdStateMachine
import EtcdWAL
import RuntimeCore

/// Why a member cannot start from its files, although each of them can be read.
package struct StorageMismatch: Error, Sendable, CustomStringConvertible {
    package let path: String
    package let description: String
    /// The part that a repair must replace. In doubt it is the WAL, whose repair replaces all
    /// files.
    var part = StorageCorruption.Part.log
    var evidence = StorageCorruption.Evidence.mismatch

    /// Returns this error with the evidence `unreadable` if a file also fails its checksum.
    ///
    /// A startup reads only what it needs, and stops at the first error. That does not show that
    /// the files are intact, so this method reads all of them. None of them may be open.
    ///
    /// - Parameter invalidEnd: `WALContents.invalidEnd`, if the startup has read the WAL.
    func verifyingChecksums(
        of directory: DataDirectory, in files: any FileSystem & Sendable, invalidEnd: WALError?
    ) -> StorageMismatch {
        guard evidence == .mismatch else { return self }
        func corrupted(_ part: StorageCorruption.Part, _ problem: String) -> StorageMismatch {
            StorageMismatch(
                path: path, description: "\(problem). Also, \(description)", part: part,
                evidence: .unreadable)
        }
        if let problem = Self.problem(ofWAL: directory.wal, in: files) {
            return corrupted(.log, problem)
        }
        // The replacement of either part also ends these problems.
        let problem =
            invalidEnd?.description ?? Self.problem(ofDatabase: path, in: files)
            ?? Self.problem(ofSnapshots: directory.snapshots, in: files)
        return problem.map { corrupted(part, $0) } ?? self
    }

    private static func problem(ofWAL folder: String, in files: any FileSystem) -> String? {
        do throws(WALError) {
            for finding in try WAL.survey(fileSystem: files, directory: folder).findings {
                // A finding without an offset is about missing files, which prove no corruption.
                guard finding.severity == .corruption, let offset = finding.offset else { continue }
                return "\(finding.path) is corrupted at byte \(offset): \(finding.text)"
            }
            return nil
        } catch {
            return error.isUnreadable ? error.description : nil
        }
    }

    private static func problem(ofDatabase path: String, in files: any FileSystem & Sendable)
        -> String?
    {
        let backend = try? Backend.openReadOnly(path, in: files)
        defer { backend?.close() }
        return backend?.check().first.map { "\(path) is corrupted: \($0)" }
    }

    private static func problem(ofSnapshots folder: String, in files: any FileSystem) -> String? {
        let snapshots = try? Snapshotter(fileSystem: files, directory: folder).survey()
        guard case (let path, .failure(let corruption))? = snapshots?.first else { return nil }
        return "\(path) is corrupted: \(corruption)"
    }
}
