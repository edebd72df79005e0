//  The file names of backups, which contain time, origin and revision.

package import RuntimeCore

/// The file name of a backup: `etcd-TIME-CLUSTER-LINE-WRITER-INDEX-REVISION.db`, followed by
/// `.age` if it is encrypted. Names sort by time.
package struct BackupName: Sendable, Hashable, CustomStringConvertible {
    package static let encryptedSuffix = ".age"

    /// When the backup was begun, in whole seconds.
    package var time: WallTime
    /// The IDs of the cluster and of the backup line, in hexadecimal.
    package let cluster: String
    package let line: String
    /// Identifies the process that made the backup: a random number in the high 32 bits, and the
    /// low 32 bits of its member ID.
    let writer: UInt64
    /// The last Raft entry and the last revision in the backup.
    package var index: UInt64
    package var revision: Int64
    package var isEncrypted = false

    package func isMade(by member: UInt64) -> Bool { (writer ^ member) & 0xFFFF_FFFF == 0 }

    package var description: String {
        "etcd-\(CivilDate(time).compactText)-\(cluster)-\(line)-\(String(writer, radix: 16))-"
            + "\(index)-\(revision).db\(isEncrypted ? Self.encryptedSuffix : "")"
    }
}

extension BackupName {
    /// Parses a file name. Returns `nil` unless `text` is exactly the name of a backup.
    package init?(_ text: some StringProtocol) {
        let parts = String(text).prefix { $0 != "." }.split(separator: "-")
        guard parts.count == 7, let date = CivilDate(compact: parts[1]),
            let cluster = UInt64(parts[2], radix: 16), let line = UInt32(parts[3], radix: 16),
            let writer = UInt64(parts[4], radix: 16), let index = UInt64(parts[5]),
            let revision = Int64(parts[6])
        else { return nil }
        self.init(
            time: date.wallTime, cluster: String(cluster, radix: 16), line: String(line, radix: 16),
            writer: writer, index: index, revision: revision,
            isEncrypted: text.hasSuffix(Self.encryptedSuffix))
        if description != text { return nil }
    }
}

extension CivilDate {
    /// Such as `20261222T070000Z`.
    fileprivate var compactText: String {
        text(decimals: 0).filter { !"-:.".contains($0) }
    }

    fileprivate init?(compact text: some StringProtocol) {
        let digits = Array(text.utf8)
        guard digits.count == 16 else { return nil }
        func part(_ range: Range<Int>) -> String { String(decoding: digits[range], as: UTF8.self) }
        self.init(
            rfc3339: ("\(part(0..<4))-\(part(4..<6))-\(part(6..<11)):\(part(11..<13))"
                + ":\(part(13..<16))").utf8)
    }
}

/// A file in a store.
package struct StoredFile: Sendable, Hashable {
    package let name: String
    package let size: Int

    package init(name: String, size: Int) {
        self.name = name
        self.size = size
    }
}

/// A complete backup in a store.
package struct StoredBackup: Sendable, Hashable {
    package let file: StoredFile
    package let name: BackupName

    package init?(_ file: StoredFile) {
        guard let name = BackupName(file.name) else { return nil }
        self.file = file
        self.name = name
    }
}
