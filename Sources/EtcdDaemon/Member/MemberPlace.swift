//  Where a member has run, by which a copy of its data directory notices that it is one.

import EtcdConfig
import EtcdServer
import Logging
import RuntimeCore
import RuntimePosix

/// The file `member/place`: the identity of the directory, the member's addresses, and the log
/// index since which it has had both (Backups.md, *copies*).
struct MemberPlace: Sendable {
    private let path: String
    /// The text of the file before the index.
    private let text: String
    private let logger: Logger
    /// The log index since which the member has run here; `nil` if it may be a copy.
    private(set) var arrival: UInt64?

    /// - Parameter isNew: whether this start has created the log, which therefore is no copy.
    init(_ config: ServerConfig, directory: DataDirectory, isNew: Bool, logger: Logger) {
        let lists = [
            config.listenClientURLs, config.advertiseClientURLs, config.listenPeerURLs,
            config.initialAdvertisePeerURLs,
        ]
        // Without the schemes, which change when TLS is introduced.
        let addresses = Set(lists.joined().map { String($0.text.drop { $0 != "/" }.dropFirst(2)) })
        path = "\(directory.member)/place"
        text =
            "directory \(fileIdentity(directory.member) ?? "unknown")\n"
            + "addresses \(addresses.sorted().joined(separator: " "))\nsince "
        self.logger = logger
        if isNew {
            arrival = 0
            record(arrival: 0)
        } else if config.forceNewCluster {
            record(arrival: nil)
        } else if let bytes = try? PosixFileSystem().contents(of: path),
            bytes.starts(with: text.utf8)
        {
            arrival = UInt64(
                String(decoding: bytes.dropFirst(text.utf8.count).dropLast(), as: UTF8.self))
        }
    }

    /// Saves `arrival` for the next start. After a failure, that start may begin a new line.
    func record(arrival: UInt64?) {
        do throws(FileError) {
            try PosixFileSystem().replaceAtomically(
                path, temporary: path + ".tmp",
                with: Array("\(text)\(arrival.map { "\($0)" } ?? "unknown")\n".utf8),
                permissions: 0o600)
        } catch {
            logger.warning("cannot record where the member runs", metadata: ["error": "\(error)"])
        }
    }
}
