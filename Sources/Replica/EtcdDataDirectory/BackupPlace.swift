//  The file `member/backup-place`, which tells a member that its data has moved.

package import EtcdBackupPolicy
package import RuntimeCore

/// Where a member runs with scheduled backups. The file is copied with the data directory, so a
/// member that finds another place in it has moved, or is a copy.
package struct BackupPlace: Sendable, Hashable {
    private let machine: String
    private let files: String

    /// - Parameters:
    ///   - machine: identifies the machine or the container.
    ///   - files: identifies the data directory on that machine, and the store.
    package init(machine: String, files: String) {
        self.machine = machine.filter { !$0.isNewline }
        self.files = files.filter { !$0.isNewline }
    }

    private static func path(in directory: DataDirectory) -> String {
        "\(directory.member)/backup-place"
    }

    /// Returns how this place differs from the recorded one; `nil` if it does not. Records the
    /// place of a member that has never had a backup line.
    package func move(in directory: DataDirectory, _ fileSystem: any FileSystem) -> DataMove.Kind? {
        guard let bytes = try? fileSystem.contents(of: Self.path(in: directory)) else {
            // The former place is unknown, and may be another.
            if BackupRecord(in: directory, fileSystem) != nil { return .unknown }
            // After a failure, the next startup counts as a move, which loses nothing.
            try? write(to: directory, fileSystem)
            return nil
        }
        let lines = NamedLines(text: String(decoding: bytes, as: UTF8.self))
        if lines.all("files") != [files] { return .files }
        return lines.all("machine") == [machine] ? nil : .machine
    }

    package func write(to directory: DataDirectory, _ fileSystem: any FileSystem) throws(FileError)
    {
        var lines = NamedLines()
        lines.add("machine", machine)
        lines.add("files", files)
        let path = Self.path(in: directory)
        try fileSystem.replaceAtomically(
            path, temporary: "\(path).tmp", with: Array(lines.text.utf8), permissions: 0o600)
    }
}
