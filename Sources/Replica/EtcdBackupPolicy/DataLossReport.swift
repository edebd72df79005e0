//  The files in a store that say which cluster lacks the data of earlier backups.

/// The report that the cluster of one backup line lacks the data of another line. It is a file in
/// the store, so that all members know it, also after a restart. Its dismissal is a second file,
/// because a store may refuse deletions.
package struct DataLossReport: Sendable, Hashable {
    package let line: String

    package init(line: String) { self.line = line }

    package var fileName: String { "etcd-line-\(line).reported" }
    package var dismissalName: String { "etcd-line-\(line).dismissed" }

    /// Returns the reports among `files` that are not dismissed.
    package static func open(in files: [StoredFile]) -> [DataLossReport] {
        let names = Set(files.map(\.name))
        return files.compactMap { file in
            let line = file.name.trimmingPrefix("etcd-line-").prefix(while: \.isHexDigit)
            let report = DataLossReport(line: String(line))
            return file.name == report.fileName && !names.contains(report.dismissalName)
                ? report : nil
        }
    }

    /// Returns the command that brings the lost data back.
    ///
    /// - Parameter candidates: the lines that may have the lost data.
    package static func restoreCommand(candidates: Set<String>) -> String {
        let choice = candidates.count == 1 ? "--line \(candidates.joined()) " : ""
        return "etcd-swift snapshot restore \(choice)--move-aside"
    }
}
