//  Keeps a database that a leader's snapshot replaces, if it may be the only copy of its keys
//  (Admission.md, "A snapshot of other data").

package import EtcdMVCC
package import RuntimeCore

/// The databases that a member has moved to `member/damaged/NUMBER/snap/db` before it installed a
/// snapshot. Each folder has a note, with the snapshot's file in its first line, and the reason.
package struct KeptDatabases {
    /// The most databases that are kept without proof, so that a follower that lags again and again
    /// does not fill its disk.
    private static let unprovenMax = 2
    private static let unprovenReason = "the snapshot has no trace of the keys of this database"
    private static let noteName = "replaced-by-snapshot"

    private let snapshots: String
    private let files: any FileSystem
    private var database: String { "\(snapshots)/db" }
    /// The second place is used if the databases are on another file system than their parent.
    private var places: [String] {
        ["\(parentPath(of: snapshots))/damaged", "\(snapshots)/damaged"]
    }

    /// - Parameter snapshots: the directory of the member's database.
    package init(beside snapshots: String, in files: any FileSystem) {
        self.snapshots = snapshots
        self.files = files
    }

    private var folders: [(path: String, number: UInt32)] {
        places.flatMap { place in
            ((try? files.list(place)) ?? []).compactMap { name in
                UInt32(name).map { (path: "\(place)/\(name)", number: $0) }
            }
        }
    }

    /// The kept databases, the oldest first.
    package var all: [(path: String, snapshot: String, reason: String)] {
        folders.sorted { $0.number < $1.number }.compactMap { folder in
            let path = "\(folder.path)/snap/db"
            let note = try? files.contents(of: "\(folder.path)/\(Self.noteName)")
            let lines = String(decoding: note ?? [], as: UTF8.self).split(separator: "\n")
            guard lines.count == 2, (try? files.info(path)) != nil else { return nil }
            return (path, String(lines[0]), String(lines[1]))
        }
    }

    /// Returns why the member's database must be kept; `nil` if the snapshot may replace it.
    package func reasonToKeep(after continuity: Continuity) -> String? {
        switch continuity {
        case .harmless, .shown: nil
        case .refuted(let reason): reason
        case .doubted(let reason): all.count < Self.unprovenMax ? reason : nil
        case .unknown:
            all.count { $0.reason == Self.unprovenReason } < Self.unprovenMax
                ? Self.unprovenReason : nil
        }
    }

    /// Moves the member's database aside, which needs no room for a copy. The caller must then
    /// rename the database at `received` to take its place.
    package func keep(before received: String, reason: String) throws(FileError) {
        let number = (folders.map(\.number).max() ?? 0) &+ 1
        let note = "\(received.split(separator: "/").last ?? "")\n\(reason)\n"
        do throws(FileError) {
            try move(to: "\(places[0])/\(number)", note: note)
        } catch {
            guard error.kind == .other, try files.info(database) != nil else { throw error }
            try move(to: "\(places[1])/\(number)", note: note)
        }
    }

    private func move(to folder: String, note: String) throws(FileError) {
        try files.createDirectory("\(folder)/snap", permissions: 0o700)
        try files.replaceAtomically(
            "\(folder)/\(Self.noteName)", temporary: "\(folder)/tmp", with: Array(note.utf8),
            permissions: 0o600)
        try files.syncDirectory(parentPath(of: folder))
        try files.syncDirectory(parentPath(of: parentPath(of: folder)))
        try files.rename(database, to: "\(folder)/snap/db")
        try files.syncDirectory("\(folder)/snap")
        try files.syncDirectory(snapshots)
    }

    /// Moves the database back if the member has stopped before the received one took its place.
    /// The startup then begins that replacement again.
    package func undoInterruptedMove() throws(FileError) {
        guard let last = all.last, try files.info(database) == nil,
            try files.info("\(snapshots)/\(last.snapshot)") != nil
        else { return }
        try files.rename(last.path, to: database)
        try files.syncDirectory(snapshots)
        try files.syncDirectory(parentPath(of: last.path))
    }
}
