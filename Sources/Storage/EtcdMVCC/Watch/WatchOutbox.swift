//  Queues responses from the hub to a client stream. The only object of the watch code that two
//  threads share.

import DequeModule
package import RuntimeCore
import Synchronization

/// The deliveries that wait for one client stream.
///
/// The hub adds them on the apply thread, and the stream's event loop takes them. Events are
/// accepted up to a limit. When it is reached, the hub keeps the watcher's next revision instead
/// and needs a notification: after every `take`, the event loop calls `takeWantsDrainNotice`, and
/// if that returns true, `WatchHub.drained` must be called.
///
/// Responses to the client's own requests are always accepted; while `isOverfull`, the event loop
/// reads no further requests from the stream. Requests in flight to the hub are counted here as
/// well, since nothing else limits those without a response.
package final class WatchOutbox: Sendable {
    package let streamID: UInt64
    private let memory: ClientMemory?
    private let state = Locked(State())
    private let requests = Atomic<Int>(0)
    private let requestBytes = Atomic<Int>(0)
    /// Whether the event loop waits until the hub has taken requests.
    private let awaitsRoom = Atomic<Bool>(false)

    private struct State {
        var deliveries: Deque<WatchDelivery> = []
        /// The most deliveries since the queue got its memory.
        var longest = 0
        var deliveriesMax = 0
        var bytesMax = 0
        var bytes = 0
        var events = 0
        /// Bytes that are counted as memory of the client.
        var counted = 0
        var wantsDrainNotice = false

        var isFull: Bool { deliveries.count >= deliveriesMax || bytes >= bytesMax }

        /// Reports the queued bytes beyond `uncountedBytes`, which most streams never reach, to
        /// `memory`.
        mutating func count(for memory: ClientMemory?) {
            let excess = max(0, bytes - WatchOutbox.uncountedBytes)
            guard excess != counted, let memory else { return }
            memory.add(excess - counted, .events)
            counted = excess
        }

        /// Whether the streams of this client hold too much together, and this one is among them.
        func exceedsShare(of memory: ClientMemory?) -> Bool {
            counted > 0 && memory?.isExceeded(.events) ?? false
        }
        /// Whether a delivery of any size is accepted. A drain is only reported once this is true;
        /// otherwise an event larger than the limit would be read and encoded, and then rejected.
        var acceptsAnySize: Bool { bytes <= bytesMax / 2 }

        mutating func add(_ delivery: WatchDelivery) {
            deliveries.append(delivery)
            longest = max(longest, deliveries.count)
        }

        /// After a burst, an idle stream does not retain the memory for it.
        mutating func releaseMemory() {
            guard deliveries.isEmpty, longest > WatchOutbox.keptDeliveries else { return }
            deliveries = []
            longest = 0
        }
    }

    private static let keptDeliveries = 32
    private static let uncountedBytes = 64 << 10

    /// Creates an empty outbox. The hub sets its limits when it opens the stream.
    ///
    /// - Parameter memory: of the stream's connection.
    package init(streamID: UInt64, memory: ClientMemory? = nil) {
        self.streamID = streamID
        self.memory = memory
    }

    deinit {
        let counted = state.withLock { $0.counted }
        if counted > 0 { memory?.add(-counted, .events) }
        memory?.add(-requestBytes.load(ordering: .relaxed), .requests)
    }

    // MARK: for the event loop

    /// Removes and returns up to `max` deliveries, oldest first.
    package func take(max: Int) -> [WatchDelivery] {
        state.withLock { state in
            let taken = Array(state.deliveries.prefix(max))
            state.deliveries.removeFirst(taken.count)
            for delivery in taken {
                state.bytes -= delivery.byteCount
                state.events -= delivery.eventCount
            }
            state.releaseMemory()
            state.count(for: memory)
            return taken
        }
    }

    package var isEmpty: Bool { state.withLock { $0.deliveries.isEmpty } }

    /// Returns true once after the hub found the outbox full, as soon as it is half empty again.
    package func takeWantsDrainNotice() -> Bool {
        state.withLock { state in
            guard state.wantsDrainNotice, state.deliveries.count <= state.deliveriesMax / 2,
                state.acceptsAnySize, !state.exceedsShare(of: memory)
            else { return false }
            state.wantsDrainNotice = false
            return true
        }
    }

    /// Whether the client sends requests faster than it reads the responses, or than the hub takes
    /// them.
    package var isOverfull: Bool {
        requests.load(ordering: .sequentiallyConsistent) >= Limits.watchRequestsMax
            || state.withLock { $0.deliveries.count > $0.deliveriesMax }
    }

    /// Counts a request that is sent to the hub. Its `bytes` count as memory of the client, which
    /// may have any number of streams.
    package func requestPosted(bytes: Int) {
        requests.add(1, ordering: .sequentiallyConsistent)
        hold(bytes)
    }

    private func hold(_ bytes: Int) {
        requestBytes.add(bytes, ordering: .relaxed)
        memory?.add(bytes, .requests)
    }

    /// Requests a notification when there is room for requests again. Call it when the event loop
    /// stops reading requests, before the last check of `isOverfull`.
    package func awaitRoom() { awaitsRoom.store(true, ordering: .sequentiallyConsistent) }

    // MARK: for the hub

    /// Returns true if the event loop must be notified that there is room for requests.
    func requestTaken(bytes: Int) -> Bool {
        hold(-bytes)
        let left = requests.subtract(1, ordering: .sequentiallyConsistent).newValue
        return left <= Limits.watchRequestsMax / 2
            && awaitsRoom.exchange(false, ordering: .sequentiallyConsistent)
    }

    /// Returns false if there is no room; the next drain is then reported.
    func offer(_ delivery: WatchDelivery, events: Int, bytes: Int) -> Bool {
        state.withLock { state in
            if state.deliveries.count >= state.deliveriesMax
                || (state.bytes + bytes > state.bytesMax && !state.acceptsAnySize)
                || state.exceedsShare(of: memory)
            {
                state.wantsDrainNotice = true
                return false
            }
            state.add(delivery)
            state.bytes += bytes
            state.events += events
            state.count(for: memory)
            return true
        }
    }

    /// Adds a delivery even if the outbox is full.
    func append(_ delivery: WatchDelivery) {
        state.withLock { $0.add(delivery) }
    }

    /// Whether an offer can succeed; if not, the next drain is reported.
    func hasRoomOrWillNotify() -> Bool {
        state.withLock { state in
            let hasRoom = !state.isFull && !state.exceedsShare(of: memory)
            if !hasRoom { state.wantsDrainNotice = true }
            return hasRoom
        }
    }

    func setBounds(deliveries: Int, bytes: Int) {
        state.withLock { state in
            state.deliveriesMax = deliveries
            state.bytesMax = bytes
        }
    }

    var pendingEvents: Int { state.withLock { $0.events } }
}
