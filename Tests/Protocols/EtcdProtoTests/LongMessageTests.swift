//  Messages whose snapshot is not read as a whole.

import EtcdProto
import Protobuf
import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct LongMessageTests {
    private func encoded(_ data: [UInt8]) -> [UInt8] {
        let metadata = SnapshotMetadata(confState: ConfState(voters: [1, 2]), index: 9, term: 2)
        let snapshot = Snapshot(metadata: metadata, data: Bytes(data))
        var bytes: [UInt8] = []
        Message(.snapshot, to: 2, from: 1, term: 3, snapshot: snapshot, context: [1])
            .encode(into: &bytes)
        return bytes
    }

    @Test("both readers agree on any changed or truncated message")
    func agreement() {
        var random = RandomSource(seed: 1)
        for _ in 0..<3_000 {
            var bytes = encoded((0..<random.below(200)).map { UInt8($0) })
            for _ in 0..<random.below(3) {
                bytes[random.below(bytes.count)] = UInt8(random.below(256))
            }
            if random.oneIn(4) { bytes.removeLast(random.below(bytes.count)) }
            guard let whole = try? Message(decoding: Bytes(bytes)) else {
                #expect(throws: ProtobufError.self) { try Message.decode(LongBytes(Bytes(bytes))) }
                continue
            }
            #expect((try? Message.decode(LongBytes(Bytes(bytes)))) == whole)
        }
    }

    @Test("parts are joined in a file that has no name afterwards", arguments: [1, 7, 1_000])
    func file(partCount: Int) throws {
        let disk = SimulatedDisk()
        let bytes = encoded((0..<600_000).map { UInt8(truncatingIfNeeded: $0 / 7) })
        let size = bytes.count / partCount + 1
        var parts = stride(from: 0, to: bytes.count, by: size)
            .map { Array(bytes[$0..<min(bytes.count, $0 + size)]) }.makeIterator()
        let joined = try LongBytes(joining: &parts, temporary: "/tmp-parts", in: disk)
        #expect(try disk.list("/").isEmpty)
        #expect(try joined.checksum() == CRC32C.checksum(Bytes(bytes)))
        #expect(try Message.decode(joined) == Message(decoding: Bytes(bytes)))
    }
}
