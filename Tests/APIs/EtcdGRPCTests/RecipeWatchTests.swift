//  The watcher of locks and elections, when the member is overloaded.

import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdStateMachine
import NIOEmbedded
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdMVCC

@Suite("Watchers of locks and elections", .oneAtATime)
struct RecipeWatchTests {
    @Test("a watcher that cannot notify the hub of free outbox space ends instead of hanging")
    func fullMailbox() throws {
        let fixture = ReplicaFixture()
        let loop = EmbeddedEventLoop()
        var reasons: [String] = []
        let watch = try RecipeWatch.start(
            WatchCreateRequest(key: Bytes("lock/")), handler: fixture.handler,
            dispatcher: ReplyDispatchers([loop], firstNumber: 0).dispatcher(of: loop),
            memory: ClientMemory(client: "")
        ) { event in
            if case .ended(let reason) = event { reasons.append(reason) }
        }.get()
        guard case .watch(.open(let outbox, let address))? = fixture.apply.takeAll().first else {
            Issue.record("the watcher has opened no stream")
            return
        }
        outbox.setBounds(deliveries: 2, bytes: 1 << 20)
        while outbox.hasRoomOrWillNotify() { outbox.append(.progress(id: 0, revision: 1)) }
        fixture.apply.capacity = 0
        watch.receive(.watchReady, token: address.token)
        #expect(reasons == [ServerError.tooManyRequests.text])
    }
}
