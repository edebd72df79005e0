//  Queues responses from the hub to a client stream. The only object of the watch code that two
//  threads share.

import DequeModule
package import RuntimeCore
import Synchronization

/// The queue of responses (deliveries) that wait to be sent on one client's watch stream.
///
/// The hub adds them on the apply thread, and the stream's event loop takes them. Events are
/// accepted up to a limit. Beyond it, the hub suspends the watcher until it learns that there is
/// room again. So the event loop must call `takeWantsDrainNotice` after every `take`, and have
/// `WatchHub.drained` called if that returns true.
///
/// Responses to the client's own requests are always accepted. To bound them, the event loop reads
/// no further requests from the stream while `isOverfull`. The outbox also counts the requests on
/// their way to the hub, since nothing else limits requests that have no response.
package final class WatchOutbox: Sendable {
    package let streamID: UInt64
    private let memory: ClientMemory?
    private let state = Locked(State())
    private let requests = Atomic<Int>(0)
    private let requestBytes = Atomic<Int>(0)
    /// Whether the event loop waits until the hub has taken requests. The loop sets it and then
    /// reads `requests`; the hub lowers `requests` and then reads it. So at least one of the two
    /// sees the change of the other.
    private let awaitsRoom = Atomic<Bool>(false)

    private struct State {
        var deliveries: Deque<WatchDelivery> = []
        /// The greatest length of `deliveries` since its memory was last released.
        var longest = 0
        var deliveriesMax = 0
        var bytesMax = 0
        var bytes = 0
        var events = 0
        /// The number of queued bytes that have been reported to the client's `ClientMemory`.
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

        /// Returns whether all streams of this client together exceed their memory limit for
        /// events, and this stream contributes to that.
        func exceedsShare(of memory: ClientMemory?) -> Bool {
            counted > 0 && memory?.isExceeded(.events) ?? false
        }
        /// Whether a delivery of any size is accepted. The hub is told that there is room only once
        /// this is true. Otherwise it would read and encode an event that is larger than the limit,
        /// only to have it rejected.
        var acceptsAnySize: Bool { bytes <= bytesMax / 2 }

        mutating func add(_ delivery: WatchDelivery) {
            deliveries.append(delivery)
            longest = max(longest, deliveries.count)
        }

        /// Frees the memory of an empty queue that has been long, so that an idle stream does not
        /// keep it after a burst.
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
    /// - Parameter memory: the memory account of the stream's connection.
    package init(streamID: UInt64, memory: ClientMemory? = nil) {
        self.streamID = streamID
        self.memory = memory
    }

    deinit {
        let counted = state.withLock { $0.counted }
        if counted > 0 { memory?.add(-counted, .events) }
        memory?.add(-requestBytes.load(ordering: .sequentiallyConsistent), .requests)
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

    /// Returns whether the hub must be told that there is room again. After the hub has found the
    /// outbox full, this returns true a single time, when the outbox is at least half empty again.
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

    /// Counts a request that is being sent to the hub. Its `bytes` are charged to the client's
    /// connection, because a client may have any number of streams.
    package func requestPosted(bytes: Int) {
        requests.add(1, ordering: .sequentiallyConsistent)
        hold(bytes)
    }

    private func hold(_ bytes: Int) {
        requestBytes.add(bytes, ordering: .sequentiallyConsistent)
        memory?.add(bytes, .requests)
    }

    /// Requests a notification when there is room for requests again. Call it when the event loop
    /// stops reading requests, before the last check of `isOverfull`.
    package func awaitRoom() { awaitsRoom.store(true, ordering: .sequentiallyConsistent) }

    // MARK: for the hub

    /// Notes that the hub has taken a request. Returns true if the event loop must be told that it
    /// can read requests again.
    func requestTaken(bytes: Int) -> Bool {
        hold(-bytes)
        let left = requests.subtract(1, ordering: .sequentiallyConsistent).newValue
        return left <= Limits.watchRequestsMax / 2
            && awaitsRoom.exchange(false, ordering: .sequentiallyConsistent)
    }

    /// Adds a delivery if there is room. Otherwise returns false, and `takeWantsDrainNotice` later
    /// reports when there is room again.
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

    /// Returns whether an `offer` can succeed. If not, `takeWantsDrainNotice` later reports when
    /// there is room again.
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
