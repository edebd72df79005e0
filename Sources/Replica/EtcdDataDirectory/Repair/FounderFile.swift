//  The id that a member without data offers for a new cluster.

import EtcdMembership
import EtcdWAL
package import Raft
package import RuntimeCore

/// The file `member/founder`, which exists from the first offer until the member has a log.
///
/// It proves that its id has never voted. An emptied directory gets another id, so that a member
/// which is late for the founding can be distinguished from one that has lost its data.
package struct FounderFile {
    private let directory: DataDirectory
    private let files: any FileSystem

    package init(directory: DataDirectory, files: any FileSystem) {
        self.directory = directory
        self.files = files
    }

    private var path: String { "\(directory.member)/founder" }

    /// Returns the id, which is durable. Copies of the file give other ids at other addresses.
    ///
    /// - Parameter seed: a random number, which is used if there is no file yet.
    package func id(at peerURLs: [String], seed: UInt64) throws(FileError) -> MemberID {
        if try files.info(path) == nil {
            try files.createDirectory(directory.member, permissions: 0o700)
            try files.syncAncestors(of: directory.member)
            try files.replaceAtomically(
                path, temporary: "\(path).tmp", with: Array("\(seed)".utf8), permissions: 0o600)
        }
        let token = String(decoding: try files.contents(of: path), as: UTF8.self)
        return Member(name: "", peerURLs: peerURLs, token: token, addedAt: nil).id
    }

    /// Removes the file durably. Call it when the log exists, and before the member can vote.
    package func remove() throws(FileError) {
        guard try files.info(path) != nil else { return }
        try files.remove(path)
        try files.syncDirectory(directory.member)
    }
}
