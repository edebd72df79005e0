//  Queues responses from the hub to a client stream. The only object of the watch code that two
//  threads share.

import DequeModule
import EtcdProto
package import RuntimeCore
import Synchronization

/// The queue of responses (deliveries) that wait to be sent on one client's watch stream.
///
/// The hub adds them on the apply thread, and the stream's event loop takes them. Events are
/// accepted up to a limit, which is low while memory is scarce. Beyond it, the hub suspends the
/// watcher until it learns that there is room again. So the event loop must call
/// `takeWantsDrainNotice` after every `take`, and have `WatchHub.drained` called if that returns
/// true.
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
        /// The memory of the queued events, and the part of it that the connection's account shows.
        var memoryBytes = 0
        var counted = 0
        var watcherBytes = 0
        /// One element for each queued list of events whose records are still in the database.
        var pins: Deque<DatabasePin> = []
        var isClosed = false
        var wantsDrainNotice = false

        var isFull: Bool { deliveries.count >= deliveriesMax || bytes >= bytesMax }

        /// Reports the memory of the queued events to `memory`, unless it is as little as most
        /// streams have.
        mutating func count(for memory: ClientMemory?) {
            let bytes = memoryBytes > MemoryBudget.smallBytes ? memoryBytes : 0
            guard bytes != counted else { return }
            memory?.add(bytes - counted, .events, isShared: true)
            counted = bytes
        }

        /// Returns whether memory is scarce, and this stream has as much as it may have then.
        func exceedsShare(of memory: ClientMemory?) -> Bool {
            memoryBytes >= WatchOutbox.scarceBytesMax && memory?.budget.isScarce(.events) == true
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
    private static let scarceBytesMax = 32 << 10

    /// Creates an empty outbox. The hub sets its limits when it opens the stream.
    ///
    /// - Parameter memory: the memory account of the stream's connection.
    package init(streamID: UInt64, memory: ClientMemory? = nil) {
        self.streamID = streamID
        self.memory = memory
    }

    deinit {
        close()
        hold(-requestBytes.load(ordering: .sequentiallyConsistent))
    }

    // MARK: for the event loop

    /// Drops all deliveries and accepts no more events, so that the memory of a closed stream is
    /// free before the hub learns of its end.
    package func close() {
        state.withLock { state in
            memory?.add(-state.counted, .events, isShared: true)
            memory?.add(-state.watcherBytes, .connections)
            state = State(isClosed: true)
        }
    }

    /// Removes and returns up to `max` deliveries, oldest first. Stops early when their events have
    /// reached the size `bytes`.
    package func take(max: Int, bytes: Int = .max) -> [WatchDelivery] {
        state.withLock { state in
            var taken: [WatchDelivery] = []
            taken.reserveCapacity(min(max, state.deliveries.count))
            let before = state.bytes
            while taken.count < max, before - state.bytes < bytes,
                let delivery = state.deliveries.popFirst()
            {
                taken.append(delivery)
                guard let events = delivery.encodedEvents else { continue }
                state.bytes -= events.byteCount
                state.events -= events.count
                if events === state.deliveries.first?.encodedEvents { continue }
                state.memoryBytes -= events.memoryBytes
                if events.isInPlace { _ = state.pins.popFirst() }
            }
            state.releaseMemory()
            state.count(for: memory)
            return taken
        }
    }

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
        memory?.addExecuting(bytes)
        memory?.add(bytes, .connections)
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
    func offer(_ delivery: WatchDelivery) -> Bool {
        let events = delivery.encodedEvents
        let bytes = events?.byteCount ?? 0
        return state.withLock { state in
            // The same events for another watcher of this stream take no further memory.
            let isRepeated = events != nil && events === state.deliveries.last?.encodedEvents
            if state.isClosed || state.deliveries.count >= state.deliveriesMax
                || (state.bytes + bytes > state.bytesMax && !state.acceptsAnySize)
                || (!isRepeated && state.exceedsShare(of: memory))
            {
                state.wantsDrainNotice = true
                return false
            }
            state.add(delivery)
            guard let events else { return true }
            state.bytes += bytes
            state.events += events.count
            if isRepeated { return true }
            state.memoryBytes += events.memoryBytes
            if events.isInPlace, let memory { state.pins.append(DatabasePin(for: memory)) }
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

    /// Counts the memory of a new watcher, or that of a removed one if `bytes` is negative.
    func countWatchers(bytes: Int) {
        state.withLock { state in
            if state.isClosed { return }
            state.watcherBytes += bytes
            memory?.add(bytes, .connections)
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
