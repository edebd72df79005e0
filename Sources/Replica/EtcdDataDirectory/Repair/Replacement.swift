//  The record of a replacement in progress, by which a later start continues it.

package import EtcdMembership
package import Raft
package import RuntimeCore

/// The member that `--replace` named when the replacement began. A learner removes only this id:
/// by then, the name may belong to another member.
package struct Replacement: Sendable, Hashable {
    /// The value of `--replace`.
    package let setting: String
    package let lost: MemberID
    /// The number of voters when the replacement is complete.
    let voters: Int

    package init(setting: String, lost: MemberID, voters: Int) {
        (self.setting, self.lost, self.voters) = (setting, lost, voters)
    }

    /// Whether the cluster lacks a voter in place of a removed one. Without a record, the sign of
    /// that is an even number of voters.
    package static func hasVacancy(among members: [Member], after record: Replacement?) -> Bool {
        let voters = members.count { !$0.isLearner }
        return voters < record?.voters ?? 0 || voters.isMultiple(of: 2)
    }
}

/// The file `member/replacement`, which exists from before the first change of the cluster until
/// the member is a voter.
package struct ReplacementFile: Sendable {
    let directory: DataDirectory
    let files: any FileSystem & Sendable

    package init(directory: DataDirectory, files: any FileSystem & Sendable) {
        self.directory = directory
        self.files = files
    }

    private var path: String { "\(directory.member)/replacement" }

    /// Returns `nil` if there is no valid record for this value of `--replace`, or without
    /// one, for any value.
    package func read(for setting: String? = nil) throws(FileError) -> Replacement? {
        guard try files.info(path) != nil else { return nil }
        let words = String(decoding: try files.contents(of: path), as: UTF8.self)
            .split(separator: " ", maxSplits: 2)
        guard words.count == 3, setting == nil || String(words[2]) == setting,
            let lost = UInt64(words[0], radix: 16),
            let voters = Int(words[1])
        else { return nil }
        return Replacement(setting: String(words[2]), lost: MemberID(lost), voters: voters)
    }

    /// The record is durable on return.
    package func write(_ record: Replacement) throws(FileError) {
        try files.createDirectory(directory.member, permissions: 0o700)
        try files.replaceAtomically(
            path, temporary: "\(path).tmp",
            with: Array("\(record.lost) \(record.voters) \(record.setting)".utf8),
            permissions: 0o600)
    }

    /// A file that remains does no harm, because a removed id is never used again.
    package func remove() { try? files.remove(path) }
}
