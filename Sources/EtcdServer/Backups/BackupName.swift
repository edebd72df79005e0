//  The file names of backups, which contain time, origin and revision.

package import RuntimeCore

/// `etcd-TIME-CLUSTER-LINE-MEMBER-START-INDEX-REVISION.db`, or from earlier releases
/// `etcd-TIME-REVISION.db`. Names sort by time.
package struct BackupName: Sendable, Hashable, CustomStringConvertible {
    /// The place of a backup in the history of a cluster.
    package struct Origin: Sendable, Hashable {
        package let cluster: UInt64
        /// The same for all backups that continue each other.
        let line: UInt32
        /// The end of the id of the member that made it, so that no two members write one file.
        let member: UInt16
        /// The id of the last `MemberStart` before it.
        let start: UInt64
        /// The backup contains at least this log entry.
        package let index: UInt64
    }

    /// In whole seconds.
    package let time: WallTime
    /// The backup contains at least this revision.
    package let revision: Int64
    /// `nil` in the names of earlier releases.
    package let origin: Origin?

    init(time: WallTime, revision: Int64, origin: Origin?) {
        self.time = CivilDate(unixSeconds: CivilDate(time).unixSeconds).wallTime
        self.revision = revision
        self.origin = origin
    }

    /// `nil` unless `text` is exactly the name of a backup.
    package init?(_ text: some StringProtocol) {
        let parts = String(text).dropLast(3).split(separator: "-")
        guard parts.count > 2, let date = CivilDate(compact: parts[1]),
            let revision = Int64(parts[parts.count - 1])
        else { return nil }
        var origin: Origin?
        if parts.count == 8, let cluster = UInt64(parts[2], radix: 16),
            let line = UInt32(parts[3], radix: 16), let member = UInt16(parts[4], radix: 16),
            let start = UInt64(parts[5], radix: 16), let index = UInt64(parts[6])
        {
            origin = Origin(
                cluster: cluster, line: line, member: member, start: start, index: index)
        }
        self.init(time: date.wallTime, revision: revision, origin: origin)
        if description != text { return nil }
    }

    /// The cluster's id as the tools show it.
    package var cluster: String { origin.map { String($0.cluster, radix: 16) } ?? "unknown" }
    /// The line of history as the tools show it.
    package var line: String { origin.map { String($0.line, radix: 16) } ?? "unknown" }

    package var description: String {
        let place = origin.map {
            "\(cluster)-\(line)-\(String($0.member, radix: 16))-\(String($0.start, radix: 16))-"
                + "\($0.index)-"
        }
        return "etcd-\(CivilDate(time).compactText)-\(place ?? "")\(revision).db"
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
