//  Watch streams, as event loops use them.

import EtcdMVCC
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Watch streams", .oneAtATime)
struct WatchStreamTests {
    @Test("a stream whose close does not fit into the queue is closed later")
    func lostClose() throws {
        let fixture = ReplicaFixture()
        let handle = try fixture.handler.watches.openStream(address: fixture.address()).get()
        fixture.apply.capacity = 0
        handle.close()
        handle.close()
        #expect(fixture.v3.views.takeLostCloses() == [handle.outbox.streamID])
        #expect(fixture.v3.views.takeLostCloses().isEmpty)
    }

    @Test("a client that opens very many watches does not delay writes, and receives them in order")
    func manyRequests() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let outbox = WatchOutbox(streamID: 9)
        let count = 5 * Limits.watchRequestsPerRun / 2
        let requests = (0..<count).map { number in
            ApplyInput.watch(.create(stream: 9, WatchCreateRequest(key: Bytes("\(number)"))))
        }
        run(&role, at: 0, [.watch(.open(outbox, fixture.address()))] + requests)
        #expect(fixture.v3.hub.counts.watchers == Limits.watchRequestsPerRun - 1)
        let write = ApplyInput.entries([.put(bytes: 1, at: 1)])
        run(&role, at: 0, [.watch(.cancel(stream: 9, watch: 0)), write])
        #expect(fixture.replica.status.applied == 1)
        #expect(fixture.v3.hub.counts.watchers == 2 * Limits.watchRequestsPerRun - 1)
        while role.wakeAt == Instant(nanoseconds: 0) { run(&role, at: 0) }
        #expect(fixture.v3.hub.counts.watchers == count - 1)
        let ids = outbox.take(max: .max).map { delivery in
            switch delivery {
            case .created(let id, _): id
            case .cancelled(let id, _, _, _, _): -id - 1
            case .events, .progress: Int64.max
            }
        }
        #expect(ids == (0..<Int64(count)) + [-1])
    }
}
