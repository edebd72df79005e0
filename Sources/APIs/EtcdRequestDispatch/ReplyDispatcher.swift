//  Passes replies from the replica's roles (consensus, WAL and apply) to the requests that wait for
//  them.
//
//  Each event loop has one table of waiting requests, one wake-up for each batch of replies, and
//  one coarse timer for all deadlines. That avoids a task, future or timer for each request.

import EtcdNet
package import EtcdReplica
package import EtcdRequests
package import EtcdStateMachine
package import NIOCore

/// A request that waits for replies of the roles. Called on its event loop only.
package protocol ReplyReceiver: AnyObject {
    /// Receives a reply for `token`. The waiter stays registered until it is cancelled.
    func receive(_ reply: Reply, token: UInt64)
    /// The time limit given at registration has passed; the waiter has been removed.
    func timedOut(token: UInt64)
}

/// A response that does not end by itself, such as a watch stream. Called on its event loop only.
package protocol EndlessResponse: AnyObject {
    /// Ends the response because the member stops, so that the client retries with another member.
    func memberStops()
    /// Called when the member has stalled and no longer applies entries. Ends the response if it
    /// depends on these entries.
    func memberStalls()
    /// Called when the member begins to refuse a kind of requests. Ends a response of that kind.
    func memberRefuses(_ duty: Duty)
    /// Called after a change of users or roles. Ends the response if its client has lost a right.
    func usersChanged()
}

extension EndlessResponse {
    package func memberStalls() {}
    package func memberRefuses(_ duty: Duty) { if duty == .serveKeys { memberStalls() } }
    package func usersChanged() {}
}

/// Delivers replies to the waiting requests of one event loop.
package final class ReplyDispatcher: ReplyPort {
    /// Accuracy of deadlines, in milliseconds.
    package static let tickMilliseconds: UInt64 = 100

    package let number: Int
    package let eventLoop: any EventLoop
    /// The timers of procedures, which need more accuracy than a tick.
    let timers: NIOLoopBoundBox<TimerQueue>
    private let table: NIOLoopBoundBox<WaiterTable>
    /// The ReadIndex request to send at the end of this iteration of the loop.
    private let nextBatch: NIOLoopBoundBox<ReadIndexBatch?>
    /// The open responses that do not end by themselves; `nil` once the member stops.
    private let endless: NIOLoopBoundBox<[ObjectIdentifier: any EndlessResponse]?>

    package init(number: Int, eventLoop: any EventLoop) {
        self.number = number
        self.eventLoop = eventLoop
        timers = .makeBoxSendingValue(TimerQueue(eventLoop: eventLoop), eventLoop: eventLoop)
        table = .makeBoxSendingValue(WaiterTable(), eventLoop: eventLoop)
        nextBatch = .makeEmptyBox(valueType: ReadIndexBatch.self, eventLoop: eventLoop)
        endless = .makeBoxSendingValue([:], eventLoop: eventLoop)
    }

    /// Passes replies to their waiters on the event loop. Callable from any thread.
    package func deliver(_ replies: [AddressedReply]) {
        eventLoop.execute { self.dispatch(replies) }
    }

    /// Registers `waiter` and returns its token. On the loop only.
    ///
    /// - Parameter timeoutMilliseconds: after this, `timedOut` is called and the waiter removed;
    ///   `nil` for no limit.
    package func register(_ waiter: any ReplyReceiver, timeoutMilliseconds: UInt64?) -> UInt64 {
        // Adds one tick, because part of the current tick has already passed.
        let ticks = timeoutMilliseconds.map {
            UInt32(
                clamping: ($0 + ReplyDispatcher.tickMilliseconds - 1)
                    / ReplyDispatcher.tickMilliseconds + 1)
        }
        let token = table.value.insert(waiter, ticks: ticks)
        if ticks != nil { startTicking() }
        return token
    }

    /// Removes a waiter; later replies to its token are dropped. On the loop only.
    package func cancel(_ token: UInt64) { table.value.remove(token) }

    /// Hands the registration `token` and its timeout over to another waiter. Returns false, and
    /// changes nothing, if the registration has no timeout. On the loop only.
    package func redirect(_ token: UInt64, to waiter: any ReplyReceiver) -> Bool {
        table.value.replaceTimed(token, by: waiter)
    }

    /// Calls `waiter` as soon as reads of the local state are linearizable. All calls within one
    /// iteration of the loop share one ReadIndex request. On the loop only.
    ///
    /// - Parameter handler: must be the same for all calls.
    package func awaitBarrier(_ waiter: any ReadIndexWaiter, of handler: RequestHandler)
        -> ReadIndexBatch
    {
        if let batch = nextBatch.value {
            batch.join(waiter)
            return batch
        }
        let batch = ReadIndexBatch(dispatcher: self, handler: handler)
        batch.join(waiter)
        nextBatch.value = batch
        eventLoop.execute {
            let batch = self.nextBatch.value.take()
            batch?.submit()
        }
        return batch
    }

    /// Registers `response` to be ended when the member stops, or at once if it has stopped. On the
    /// loop only.
    package func add(_ response: any EndlessResponse) {
        if endless.value == nil {
            eventLoop.assumeIsolated().execute { response.memberStops() }
        } else {
            endless.value?[ObjectIdentifier(response)] = response
        }
    }

    /// Unregisters a response that has ended. On the loop only.
    package func remove(_ response: any EndlessResponse) {
        endless.value?[ObjectIdentifier(response)] = nil
    }

    fileprivate func endResponses() {
        let open = endless.value.take() ?? [:]
        for response in open.values { response.memberStops() }
    }

    /// Calls `body` on the event loop for each open response that does not end by itself.
    package func forEachEndless(_ body: @escaping @Sendable (any EndlessResponse) -> Void) {
        eventLoop.execute {
            let open = self.endless.value ?? [:]
            for response in open.values { body(response) }
        }
    }

    /// The number of waiting requests, by which tests and fuzzers find leaks. On the loop only.
    package var waiterCount: Int { table.value.count }

    private func dispatch(_ replies: [AddressedReply]) {
        let table = table.value
        for each in replies {
            table.waiter(each.token)?.receive(each.reply, token: each.token)
        }
    }

    private func startTicking() {
        if table.value.isTicking { return }
        table.value.isTicking = true
        eventLoop.scheduleTask(in: .milliseconds(Int64(ReplyDispatcher.tickMilliseconds))) {
            self.tick()
        }
    }

    private func tick() {
        let expired = table.value.tick()
        table.value.isTicking = false
        if table.value.timedCount > 0 { startTicking() }
        for each in expired { each.waiter.timedOut(token: each.token) }
    }
}

/// The table of waiting requests. A token consists of a slot number and the slot's generation, so
/// that a late reply does not reach the next waiter in that slot.
final class WaiterTable {
    private struct Slot {
        var waiter: (any ReplyReceiver)?
        var generation: UInt32 = 0
        /// Ticks left; 0 for no limit.
        var ticks: UInt32 = 0
    }

    private var slots: [Slot] = []
    private var free: [UInt32] = []
    private(set) var timedCount = 0
    var isTicking = false

    var count: Int { slots.count - free.count }

    func insert(_ waiter: any ReplyReceiver, ticks: UInt32?) -> UInt64 {
        let position: Int
        if let last = free.popLast() {
            position = Int(last)
        } else {
            position = slots.count
            slots.append(Slot())
        }
        slots[position].waiter = waiter
        slots[position].ticks = ticks ?? 0
        if ticks != nil { timedCount += 1 }
        return UInt64(slots[position].generation) << 32 | UInt64(position)
    }

    func waiter(_ token: UInt64) -> (any ReplyReceiver)? {
        guard let position = position(of: token) else { return nil }
        return slots[position].waiter
    }

    func replaceTimed(_ token: UInt64, by waiter: any ReplyReceiver) -> Bool {
        guard let position = position(of: token), slots[position].ticks > 0 else { return false }
        slots[position].waiter = waiter
        return true
    }

    func remove(_ token: UInt64) {
        guard let position = position(of: token), slots[position].waiter != nil else { return }
        if slots[position].ticks > 0 { timedCount -= 1 }
        slots[position] = Slot(generation: slots[position].generation &+ 1)
        free.append(UInt32(position))
    }

    /// Counts one tick. Removes and returns the expired waiters.
    func tick() -> [(token: UInt64, waiter: any ReplyReceiver)] {
        if timedCount == 0 { return [] }
        var expired: [(token: UInt64, waiter: any ReplyReceiver)] = []
        for position in slots.indices where slots[position].ticks > 0 {
            if slots[position].ticks > 1 {
                slots[position].ticks -= 1
            } else if let waiter = slots[position].waiter {
                let token = UInt64(slots[position].generation) << 32 | UInt64(position)
                expired.append((token, waiter))
                remove(token)
            }
        }
        return expired
    }

    private func position(of token: UInt64) -> Int? {
        let position = Int(token & 0xFFFF_FFFF)
        guard position < slots.count, slots[position].generation == UInt32(token >> 32) else {
            return nil
        }
        return position
    }
}

/// The dispatchers of an event loop group.
package final class ReplyDispatchers: Sendable {
    package let all: [ReplyDispatcher]
    /// The identifiers of the event loops of `all`. Searching these, instead of `all`, changes no
    /// reference count that threads share.
    private let loopIDs: [ObjectIdentifier]

    /// - Parameter firstNumber: the first dispatcher's number. The numbers of all dispatchers of a
    ///   replica must have no gaps.
    package init(_ loops: [any EventLoop], firstNumber: Int = 0) {
        loopIDs = loops.map { ObjectIdentifier($0) }
        all = loops.enumerated().map { position, loop in
            ReplyDispatcher(number: firstNumber + position, eventLoop: loop)
        }
    }

    /// Ends all responses that do not end by themselves, such as watch streams. Those that begin
    /// later are ended at once.
    package func memberStops() {
        for dispatcher in all { dispatcher.eventLoop.execute { dispatcher.endResponses() } }
    }

    /// Ends the streams of clients while the apply role has stalled, so that the clients try
    /// another member. Checks every two seconds until the task is cancelled.
    ///
    /// New streams are served until the next check, so that a client that knows no other member can
    /// still send keep-alives for its leases.
    package func endStreams(whileApplyHasStalled status: ReplicaStatus) async {
        while (try? await Task.sleep(for: .seconds(2))) != nil {
            guard status.hasApplyStalled else { continue }
            for dispatcher in all { dispatcher.forEachEndless { $0.memberStalls() } }
        }
    }

    /// Ends the streams of clients when the member begins to refuse their kind of requests. Checks
    /// five times a second until the task is cancelled.
    ///
    /// - Parameter onChange: called when a refusal begins or ends.
    package func endStreams(refusedBy status: ReplicaStatus, onChange: () -> Void) async {
        var refused: [Duty] = []
        while (try? await Task.sleep(for: .milliseconds(200))) != nil {
            let before: [Duty] = exchange(&refused, with: status.refusedServices)
            if refused != before { onChange() }
            for duty in refused where !before.contains(duty) {
                for dispatcher in all { dispatcher.forEachEndless { $0.memberRefuses(duty) } }
            }
        }
    }

    /// Ends the idle streams of clients that have lost their rights. Checks every second until the
    /// task is cancelled. A stream also checks its rights before each event.
    package func endStreams(revokedIn access: AccessControl) async {
        var checked = access.usersVersion
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            let version = access.usersVersion
            guard exchange(&checked, with: version) != version else { continue }
            for dispatcher in all { dispatcher.forEachEndless { $0.usersChanged() } }
        }
    }

    /// The dispatcher of `loop`, which must be one of the group's.
    package func dispatcher(of loop: any EventLoop) -> ReplyDispatcher {
        guard let position = loopIDs.firstIndex(of: ObjectIdentifier(loop)) else {
            preconditionFailure("event loop without a reply dispatcher")
        }
        return all[position]
    }
}
