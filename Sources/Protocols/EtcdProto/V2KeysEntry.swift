//  The Raft entries for v2 keys in clusters of version 3.6 or later (Documentation/V2Keys.md).

package import Protobuf
package import Raft
package import RuntimeCore

/// A change of the v2 keys, stored in field 5000 of an `InternalRaftRequest`, which etcd ignores.
///
/// Only etcd-swift writes and reads it. It exists because etcd 3.6 and later do not accept a bare
/// v2 request in their Raft log.
package enum V2KeysEntry: Sendable, Hashable {
    /// What two current copies of the keys must have in common to count as equal.
    package struct Digest: Sendable, Hashable {
        package let storeIndex: UInt64
        package let checksum: UInt32

        package init(storeIndex: UInt64, checksum: UInt32) {
            self.storeIndex = storeIndex
            self.checksum = checksum
        }

        fileprivate func encode(into output: inout [UInt8]) {
            output.appendField(5, storeIndex)
            output.appendField(6, UInt64(checksum))
        }
    }

    /// A request of a client, or the leader's request to delete expired keys.
    case request(V2Request)
    /// Reject v2 writes until the next `content` entry. Clients receive the reason. If no copy is
    /// current, the leader sets `chosen`: the copies with that digest become the current ones.
    case suspend(reason: String, chosen: Digest? = nil)
    /// Accept requests again, on the members whose current copy has the checksum of `digest`. It is
    /// ignored unless the Raft entry has the `term` in which the leader took that digest.
    ///
    /// `store` is empty. In an older WAL it is the leader's compressed store, which
    /// replaces the copies with another digest.
    case content(store: Bytes, term: Term, digest: Digest? = nil)

    package init(decoding bytes: Bytes) throws(ProtobufError) {
        var entry: V2KeysEntry?
        var store: Bytes?
        var term = Term(0)
        var storeIndex: UInt64?
        var checksum: UInt32 = 0
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: entry = .request(try V2Request(decoding: reader.bytes()))
            case 2: entry = .suspend(reason: try reader.text())
            case 3: store = try reader.bytes()
            case 4: term = Term(try reader.unsigned())
            case 5: storeIndex = try reader.unsigned()
            case 6: checksum = UInt32(truncatingIfNeeded: try reader.unsigned())
            default: try reader.skip()
            }
        }
        let digest = storeIndex.map { Digest(storeIndex: $0, checksum: checksum) }
        if case .suspend(let reason, _) = entry { entry = .suspend(reason: reason, chosen: digest) }
        if let store { entry = .content(store: store, term: term, digest: digest) }
        // A later release has written this entry and applied it, so it must not be skipped.
        guard let entry else { throw .invalidValue(field: InternalRaftRequest.v2KeysField, 0) }
        self = entry
    }

    package func encode(into output: inout [UInt8]) {
        switch self {
        case .request(let request):
            var content: [UInt8] = []
            content.reserveCapacity(96 + request.path.count + request.value.count)
            request.encode(into: &content)
            output.reserveCapacity(content.count + 6)
            output.appendHeader(1, count: content.count)
            output.append(contentsOf: content)
        case .suspend(let reason, let digest):
            output.appendField(2, reason)
            digest?.encode(into: &output)
        case .content(let store, let term, let digest):
            output.appendField(3, store)
            output.appendField(4, term.rawValue)
            digest?.encode(into: &output)
        }
    }
}
