//  The oldest release of etcd that can read a WAL (Protocol/etcd-3.7.md 2.3).

import EtcdProto
import EtcdWAL
import Raft
package import RuntimeCore

package enum WALVersion {
    /// The field number of a request that only etcd's tests propose. The request has no effect.
    static let testField = 9900

    /// Returns the oldest release that can read the entries after the newest snapshot. etcd 3.5 can
    /// read the requests of 3.6 and 3.7, so only a test request can make the result higher than
    /// 3.5.
    ///
    /// - Parameter log: the WAL directory.
    package static func required(by log: String, in fileSystem: any FileSystem & Sendable) throws
        -> SemanticVersion
    {
        let start = try WAL.validSnapshots(fileSystem: fileSystem, directory: log).last
        let contents = try WAL.read(
            fileSystem: fileSystem, directory: log, at: start ?? WALSnapshot(index: 0, term: 0))
        return try contents.entries.compactMap { try required(by: $0) }.max() ?? .etcd35
    }

    private static func required(by entry: Entry) throws -> SemanticVersion? {
        guard entry.kind == .normal,
            case .internalRequest(let request) = try EntryPayload.decode(entry.data),
            case .other(testField, let content) = request.kind
        else { return nil }
        return SemanticVersion(try DowngradeVersionTestRequest(decoding: content).ver)
    }
}
