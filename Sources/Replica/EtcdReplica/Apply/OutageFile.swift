//  Keeps a member's knowledge of outages across a restart.

package import EtcdProto
import Protobuf
package import RuntimeCore

/// The file with the `V2Outages` of a member, from which it learns for how long the cluster was
/// down. It is written in place: an old, missing or corrupted file only makes the outage look
/// longer.
package final class OutageFile: Sendable {
    private let path: String
    private let files: any FileSystem & Sendable
    /// Whether the file was opened, and whether its name is durable. It is never created twice,
    /// because that would disturb the deletion of the data directory.
    private let state = Locked((wasOpened: false, isListed: false))

    package init(path: String, in files: any FileSystem & Sendable) {
        self.path = path
        self.files = files
    }

    /// Returns the saved value; `nil` if the file is missing or corrupted.
    package func read() -> V2Outages? {
        // The end of a longer, earlier value may follow these two fields.
        var reader = ProtobufReader(Bytes((try? files.contents(of: path)) ?? []))
        guard (try? reader.next()) == 1, let content = try? reader.bytes(),
            (try? reader.next()) == 2,
            (try? reader.unsigned()) == UInt64(CRC32C.checksum(content))
        else { return nil }
        return try? V2Outages(decoding: content)
    }

    /// Replaces the saved value, without an fsync.
    package func write(_ outages: V2Outages) throws(FileError) {
        let content = outages.encoded
        var bytes: [UInt8] = []
        bytes.appendField(1, content)
        bytes.appendField(2, UInt64(CRC32C.checksum(content)))
        let mode: FileOpenMode = state.withLock { $0.wasOpened } ? .readWrite : .readWriteCreate
        let file = try files.open(path, mode, permissions: 0o600)
        defer { file.close() }
        state.withLock { $0.wasOpened = true }
        try file.write(bytes, at: 0)
    }

    /// Lets the saved value survive a power failure. It may block.
    func sync() throws(FileError) {
        let file = try files.open(path, .readWrite, permissions: 0o600)
        defer { file.close() }
        try file.sync()
        if state.withLock({ $0.isListed }) { return }
        try files.syncDirectory(parentPath(of: path))
        state.withLock { $0.isListed = true }
    }
}
