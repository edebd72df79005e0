//  A delivered database that does not arrive, or does not fit on the disk.

import EtcdHTTPServer
import EtcdNet
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdTransport

@Suite("Delivered databases", .oneAtATime, .timeLimit(.minutes(1)))
struct DatabaseReceiverTests {
    private struct Disconnected: Error {}

    // With one part the disk fails at the commit, with three while the body arrives.
    @Test(
        "a failed delivery is not confirmed, and leaves no file",
        arguments: [(1, true), (3, true), (1, false)])
    func failure(parts: Int, isComplete: Bool) async throws {
        try await withLoops(count: 1) { loops in
            let files = MemorySnapshots(capacity: 10)
            let loop = loops.next()
            let responder = try await loop.submit {
                let responder = RecordingResponder(loop)
                let receiver = DatabaseReceiver(files: files, responder: responder)
                let part = ByteBuffer(repeating: 7, count: SnapshotLimits.chunkBytes)
                for _ in 1..<parts { _ = receiver.receive(part) }
                receiver.receive(part).assumeIsolated().whenComplete { _ in
                    if isComplete { receiver.complete() } else { receiver.fail(Disconnected()) }
                }
                return NIOLoopBound(responder, eventLoop: loop)
            }.get()
            try await waitUntil { files.record.discarded == 1 }
            let status = try await loop.submit { responder.value.status }.get()
            #expect(status == (isComplete ? 500 : nil))
            #expect(files.record.databases.isEmpty && files.record.openFiles == 0)
        }
    }
}
