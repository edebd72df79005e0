//  The leader's copy of the v2 keys on its way to a member that has none (V2Keys.md).

import EtcdProto
package import EtcdV2Store
import Protobuf
package import Raft
package import RuntimeCore

/// A current copy of the v2 keys as of one entry, encoded, and in a file if it is large. It travels
/// as the data of a snapshot message, whose context is a `V2KeysHeader`.
package struct SentV2Keys: Sendable {
    private var header = V2KeysHeader()
    private let data: LongBytes

    /// Encodes the copy, and releases each of its nodes as soon as it is written.
    ///
    /// - Parameter temporary: the path of the file during the call.
    package init(
        _ parts: inout V2Image.Parts, status: V2KeysStatus, temporary: String,
        in files: any FileSystem
    ) throws(FileError) {
        data = try LongBytes(joining: &parts, temporary: temporary, in: files)
        header.status = status
        header.image.checksum = try data.checksum()
    }

    /// Returns `nil` unless the message has a current copy.
    package init?(_ message: Message) {
        guard let data = message.snapshot?.data,
            let header = try? V2KeysHeader(decoding: message.context), header.status.isCurrent
        else { return nil }
        self.header = header
        self.data = data
    }

    package var status: V2KeysStatus { header.status }
    package var bytes: Int { data.count }

    package func message(from sender: MemberID, to receiver: MemberID) -> Message {
        let metadata = SnapshotMetadata(index: status.index, term: status.term)
        return Message(
            .snapshot, to: receiver, from: sender, term: status.term,
            snapshot: Snapshot(metadata: metadata, data: data), context: header.encoded)
    }

    /// Throws if the copy has changed on its way.
    package func verify() throws {
        guard try data.checksum() == header.image.checksum else {
            throw V2KeysCorruption(description: "they do not match their checksum")
        }
    }

    package func load(memory: MemoryShares) throws(V2FormatError) -> SavedV2Keys {
        SavedV2Keys(status: status, image: try V2Image(saved: data, memory: memory))
    }
}
