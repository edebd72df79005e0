//  Tracks all watchers of this member and the next revision that each receives.

import DequeModule
package import EtcdProto
import HeapModule
package import RuntimeCore

/// The registry of all watchers of a member, which delivers every write to them.
///
/// Use it on the apply thread only. After every write, the owner calls `notify` or
/// `notifyFromHistory` before any other change of the store or the hub. After every batch of
/// inputs, and at `wakeAt`, the owner calls `run`. It then wakes the event loops of the streams in
/// `takeDirty`, whose outboxes (queues of responses) have new content.
///
/// A *synced* watcher receives events as they happen. A watcher that starts at an older revision,
/// or whose stream was too slow, only remembers its next revision. `run` then delivers the history
/// to it in bounded steps until it is synced. So no event is lost, memory is bounded, and no stream
/// waits for another.
///
/// Each watcher has these guarantees:
/// - It receives every event exactly once, in the order of revisions.
/// - All events of one revision are in one delivery. The revision in the header of a delivery is
///   below those of all later events.
/// - `created` comes first, and `cancelled` last.
/// - A progress notification of revision R comes after all its events up to R. Clients resume at R
///   + 1, so it is not sent to a watcher that is behind, or whose start revision is after R + 1.
package final class WatchHub {
    var history: any WatchHistory
    let settings: Settings
    /// The newest revision of which synced watchers have been notified.
    var revision: Int64

    var group: WatcherGroup
    /// The watchers by their numbers. The elements whose numbers are in `freeWatchers` are unused.
    var watchers: [Watcher] = []
    private var freeWatchers: [Int32] = []
    private var lastGeneration: UInt32 = 0
    /// Secret random factors for hashing watch IDs. Clients choose the IDs, and must not be able to
    /// cause collisions.
    private let idFactors: (UInt64, UInt64)

    /// The streams by their numbers. The elements whose numbers are in `freeStreams` are unused.
    var streams: [WatcherStream] = []
    private var freeStreams: [Int32] = []
    private var streamNumbers: [UInt64: Int32] = [:]
    private var dirty: [(number: Int32, streamID: UInt64)] = []
    /// A placeholder outbox for closed streams, which accepts no events.
    private let vacantOutbox = WatchOutbox(streamID: 0)
    /// Closed streams with watchers that are still to be removed.
    private var closing: [(stream: Int32, watchers: [Int32])] = []
    /// The number of watchers of closed streams that were removed since the last `run` began. One
    /// limit applies to all streams together, because a client that disconnects closes many at
    /// once.
    private var removals = 0

    /// Watchers that wait to read history, longest wait first; may include removed ones.
    var queue: Deque<WatcherReference> = []
    /// The stalled watchers for whose next events there was no memory, and when they try again.
    var starved: [WatcherReference] = []
    private var retryAt: Instant?
    /// The timers for progress notifications: one for each stream with `hasTimer`, and possibly
    /// some of closed streams.
    private var timers: Heap<ProgressTimer> = []
    var random: RandomSource

    var slowCount = 0
    var eventsSent: UInt64 = 0

    package init(history: any WatchHistory, settings: Settings, random: RandomSource) {
        self.history = history
        self.settings = settings
        self.random = random
        revision = history.currentRevision
        group = WatcherGroup(random: self.random.split())
        idFactors = (self.random.next(), self.random.next() | 1)
    }

    // MARK: streams

    /// Adds a stream. The caller assigns the stream IDs, which must be unique among open streams.
    package func open(_ outbox: WatchOutbox) {
        precondition(streamNumbers[outbox.streamID] == nil, "a watch stream opened twice")
        let number = freeStreams.popLast() ?? Int32(streams.count)
        if Int(number) == streams.count {
            streams.append(WatcherStream(outbox: outbox))
        } else {
            streams[number] = WatcherStream(outbox: outbox)
        }
        streamNumbers[outbox.streamID] = number
        updateOutboxBounds(number)
    }

    /// Removes a stream and its watchers. If there are many watchers, `run` removes the rest later.
    /// This method and those below it ignore unknown streams.
    package func close(_ streamID: UInt64) {
        guard let number = streamNumbers.removeValue(forKey: streamID) else { return }
        closing.append((number, streams[number].watchers.numbers))
        streams[number] = WatcherStream(outbox: vacantOutbox)
        streams[number].isClosed = true
        removeClosed()
    }

    private func removeClosed() {
        while removals < settings.runRemovalsMax, var last = closing.popLast() {
            while removals < settings.runRemovalsMax, let watcher = last.watchers.popLast() {
                vacate(watcher)
                removals += 1
            }
            if last.watchers.isEmpty {
                freeStreams.append(last.stream)
            } else {
                closing.append(last)
            }
        }
    }

    /// Returns the IDs of the streams whose outboxes have received something since the last call,
    /// each once.
    package func takeDirty() -> [UInt64] {
        if dirty.isEmpty { return [] }
        defer { dirty = [] }
        var taken: [UInt64] = []
        for (number, streamID) in dirty where streams[number].outbox.streamID == streamID {
            streams[number].isDirty = false
            taken.append(streamID)
        }
        return taken
    }

    func markDirty(_ number: Int32) {
        if streams[number].isDirty { return }
        streams[number].isDirty = true
        dirty.append((number, streams[number].outbox.streamID))
    }

    // MARK: requests

    /// Notes that a request of the stream's client has reached the hub. Call it once for each
    /// request, before executing it, with the `bytes` that were passed to
    /// `WatchOutbox.requestPosted`.
    package func received(from streamID: UInt64, bytes: Int) {
        guard let number = streamNumbers[streamID] else { return }
        if streams[number].outbox.requestTaken(bytes: bytes) { markDirty(number) }
    }

    /// Creates a watcher. Its `created` response, or its rejection, goes to the stream's outbox.
    package func create(_ streamID: UInt64, _ request: WatchCreateRequest, now: Instant) {
        guard let number = streamNumbers[streamID] else { return }
        // As in etcd, no key means the smallest one.
        let range = KeyRange(
            key: request.key.isEmpty ? [0] : request.key, rangeEnd: request.rangeEnd)
        if request.startRevision < 0 { return reject(number, WatchCancelReason.compacted) }
        if range.isEmpty { return reject(number, WatchCancelReason.emptyRange) }
        guard let id = takeID(request.watchID, in: number) else {
            return reject(number, WatchCancelReason.duplicateID)
        }
        // Each creation also removes closed watchers. Otherwise clients could create and close them
        // faster than `run` removes them.
        if !closing.isEmpty {
            removals -= 1
            removeClosed()
        }
        let next = request.startRevision == 0 ? revision + 1 : request.startRevision
        let watcher = add(id, to: number, at: range, next: next, Watcher.Options(request))
        streams[number].outbox.append(.created(id: id, revision: revision))
        markDirty(number)
        if request.progressNotify { startTimer(of: number, now: now) }
        if next < history.compactRevision {
            cancelCompacted(watcher)
        } else if next <= revision {
            enqueue(watcher)
        }
    }

    /// Rejects a request to create a watcher, for a reason that the caller has found.
    package func reject(_ streamID: UInt64, reason: String) {
        guard let number = streamNumbers[streamID] else { return }
        reject(number, reason)
    }

    private func reject(_ number: Int32, _ reason: String) {
        streams[number].outbox.append(
            .cancelled(
                id: WatchDelivery.noWatcher, revision: revision, compactRevision: 0,
                reason: reason, alsoCreated: true))
        markDirty(number)
    }

    /// Removes a watcher and adds its `cancelled` response to the outbox. Ignores an unknown ID.
    package func cancel(_ streamID: UInt64, _ watchID: Int64) {
        guard let number = streamNumbers[streamID],
            let watcher = watcher(watchID, in: number)
        else { return }
        remove(watcher)
        streams[number].outbox.append(
            .cancelled(
                id: watchID, revision: revision, compactRevision: 0, reason: "",
                alsoCreated: false))
        markDirty(number)
    }

    /// Sends a progress notification with the current revision, if the stream has watchers and all
    /// of them have received all events up to that revision. Otherwise sends nothing.
    package func requestProgress(_ streamID: UInt64) {
        guard let number = streamNumbers[streamID], isSynced(streams[number]) else { return }
        streams[number].outbox.append(
            .progress(id: WatchDelivery.noWatcher, revision: revision))
        markDirty(number)
    }

    private func isSynced(_ stream: WatcherStream) -> Bool {
        guard stream.slowCount == 0, !stream.watchers.isEmpty else { return false }
        return stream.latestStart <= revision + 1
            || stream.watchers.numbers.allSatisfy(resumesAtNextRevision)
    }

    /// Whether the watcher is synced and does not wait for a later start revision.
    private func resumesAtNextRevision(_ number: Int32) -> Bool {
        watchers[number].pace == .synced && watchers[number].next <= revision + 1
    }

    /// Resumes the watchers of a stream whose full outbox has room again
    /// (`WatchOutbox.takeWantsDrainNotice`).
    package func drained(_ streamID: UInt64) {
        guard let number = streamNumbers[streamID] else { return }
        resume(exchange(&streams[number].stalled, with: []))
    }

    private func resume(_ stalled: [WatcherReference]) {
        for reference in stalled where isCurrent(reference) {
            let watcher = reference.number
            if watchers[watcher].pace == .stalled { enqueue(watcher) }
        }
    }

    /// Switches to the history of a store that a received snapshot has replaced. Every watcher
    /// continues there at its next revision.
    package func replaceHistory(_ history: any WatchHistory) {
        self.history = history
        let former = revision
        revision = history.currentRevision
        for number in watchers.indices
        where !watchers[number].isRemoved && watchers[number].pace == .synced {
            watchers[number].next = max(watchers[number].next, former + 1)
            if watchers[number].next <= revision { enqueue(Int32(number)) }
        }
    }

    // MARK: time

    /// Delivers a bounded amount of history, and the progress notifications that are due.
    package func run(now: Instant) {
        precondition(history.currentRevision == revision, "the hub was not notified of a write")
        removals = 0
        removeClosed()
        if let due = retryAt, due <= now {
            retryAt = nil
            resume(exchange(&starved, with: []))
        }
        catchUp()
        if !starved.isEmpty, retryAt == nil {
            retryAt = now.advanced(byMilliseconds: settings.memoryRetryMilliseconds)
            settings.budget.noteShortage(of: .events)
        }
        while let timer = timers.min, timer.due <= now {
            timers.removeMin()
            fire(timer, now: now)
        }
    }

    /// When to call `run` next; a time in the past means at once.
    package var wakeAt: Instant? {
        guard queue.isEmpty, closing.isEmpty else { return Instant(nanoseconds: 0) }
        guard let due = timers.min?.due else { return retryAt }
        return min(due, retryAt ?? due)
    }

    private func startTimer(of number: Int32, now: Instant) {
        if streams[number].hasTimer { return }
        let milliseconds = max(
            settings.progressMilliseconds, Settings.progressMillisecondsMin)
        let interval = milliseconds * 1_000_000
        // Jitter, so that clients that connected together are not always notified together.
        let jitter = random.next(upperBound: interval / 10)
        streams[number].hasTimer = true
        streams[number].progressNanoseconds = interval + jitter
        timers.insert(
            ProgressTimer(
                due: now.advanced(byNanoseconds: interval + jitter),
                streamID: streams[number].outbox.streamID))
    }

    private func fire(_ timer: ProgressTimer, now: Instant) {
        guard let number = streamNumbers[timer.streamID], streams[number].hasTimer
        else { return }
        let interested = streams[number].watchers.numbers
            .filter { watchers[$0].options.contains(.progress) }
            .sorted { watchers[$0].id < watchers[$1].id }
        for watcher in interested {
            let isDue = watchers[watcher].isQuiet && resumesAtNextRevision(watcher)
            watchers[watcher].isQuiet = true
            if isDue,
                streams[number].outbox.offer(
                    .progress(id: watchers[watcher].id, revision: revision))
            {
                markDirty(number)
            }
        }
        guard !interested.isEmpty else {
            streams[number].hasTimer = false
            return
        }
        timers.insert(
            ProgressTimer(
                due: now.advanced(byNanoseconds: streams[number].progressNanoseconds),
                streamID: timer.streamID))
    }

    // MARK: watchers

    private func add(
        _ id: Int64, to stream: Int32, at range: KeyRange, next: Int64, _ options: Watcher.Options
    ) -> Int32 {
        lastGeneration &+= 1
        let number = freeWatchers.popLast() ?? Int32(watchers.count)
        let watcher = Watcher(
            id: id, next: next, stream: stream, generation: lastGeneration, options: options)
        if Int(number) == watchers.count {
            watchers.append(watcher)
        } else {
            watchers[number] = watcher
        }
        group.add(number, at: range)
        streams[stream].outbox.countWatchers(bytes: Watcher.memoryBytes(of: range))
        streams[stream].watchers.insert(number, hash: hash(id))
        streams[stream].latestStart = max(streams[stream].latestStart, next)
        updateOutboxBounds(stream)
        return number
    }

    func remove(_ number: Int32) {
        let id = watchers[number].id
        let stream = watchers[number].stream
        streams[stream].outbox.countWatchers(
            bytes: -Watcher.memoryBytes(of: group.range(of: number)))
        vacate(number)
        streams[stream].watchers.remove(number, hash: hash(id))
        updateOutboxBounds(stream)
    }

    /// Removes a watcher from everything except the ID table of its stream.
    private func vacate(_ number: Int32) {
        setPace(.synced, of: number)
        group.remove(number)
        watchers[number] = Watcher(id: 0, next: 0, stream: -1, generation: 0, options: [])
        freeWatchers.append(number)
        if freeWatchers.count == watchers.count {
            watchers = []
            freeWatchers = []
        }
    }

    private func watcher(_ id: Int64, in stream: Int32) -> Int32? {
        streams[stream].watchers.first(hash: hash(id)) { watchers[$0].id == id }
    }

    private func hash(_ id: Int64) -> UInt32 {
        let product = (UInt64(bitPattern: id) ^ idFactors.0).multipliedFullWidth(by: idFactors.1)
        return UInt32(truncatingIfNeeded: (product.high ^ product.low) >> 32)
    }

    /// Returns the ID for a new watcher: `requested`, or an unused ID if that is 0. Returns `nil`
    /// if another watcher of the stream has the requested ID.
    private func takeID(_ requested: Int64, in stream: Int32) -> Int64? {
        if requested != 0 { return watcher(requested, in: stream) == nil ? requested : nil }
        while watcher(streams[stream].nextID, in: stream) != nil {
            streams[stream].nextID += 1
        }
        defer { streams[stream].nextID += 1 }
        return streams[stream].nextID
    }

    private func updateOutboxBounds(_ stream: Int32) {
        streams[stream].outbox.setBounds(
            deliveries: settings.outboxDeliveriesMax + streams[stream].watchers.count,
            bytes: settings.outboxBytesMax)
    }

    func reference(to number: Int32) -> WatcherReference {
        WatcherReference(number: number, generation: watchers[number].generation)
    }

    func isCurrent(_ reference: WatcherReference) -> Bool {
        guard Int(reference.number) < watchers.count else { return false }
        let watcher = watchers[reference.number]
        return watcher.generation == reference.generation && !watcher.isRemoved
    }

    func setPace(_ pace: Watcher.Pace, of number: Int32) {
        let change =
            (pace == .synced ? 0 : 1) - (watchers[number].pace == .synced ? 0 : 1)
        watchers[number].pace = pace
        if change == 0 { return }
        slowCount += change
        streams[watchers[number].stream].slowCount += change
    }

    func enqueue(_ number: Int32) {
        setPace(.queued, of: number)
        queue.append(reference(to: number))
    }

    func cancelCompacted(_ number: Int32) {
        let watcher = watchers[number]
        remove(number)
        // As in etcd, this header has no revision.
        streams[watcher.stream].outbox.append(
            .cancelled(
                id: watcher.id, revision: 0, compactRevision: history.compactRevision,
                reason: "", alsoCreated: false))
        markDirty(watcher.stream)
    }

    // MARK: metrics

    /// Current numbers for metrics.
    package struct Counts: Sendable, Hashable {
        package var streams = 0
        package var watchers = 0
        /// The number of watchers that are behind the current revision.
        package var slowWatchers = 0
        /// The number of events added to outboxes since startup.
        package var eventsSent: UInt64 = 0
        /// The number of events that wait in outboxes now.
        package var pendingEvents = 0
    }

    var watcherCount: Int { watchers.count - freeWatchers.count }

    package var counts: Counts {
        Counts(
            streams: streamNumbers.count, watchers: watcherCount,
            slowWatchers: slowCount, eventsSent: eventsSent,
            pendingEvents: streams.reduce(0) { $0 + $1.outbox.pendingEvents })
    }
}

@available(*, unavailable)
extension WatchHub: Sendable {}

/// The time at which the idle watchers of a stream receive their next progress notification.
private struct ProgressTimer: Comparable {
    let due: Instant
    let streamID: UInt64

    static func < (left: ProgressTimer, right: ProgressTimer) -> Bool {
        left.due != right.due ? left.due < right.due : left.streamID < right.streamID
    }
}

extension Watcher.Options {
    init(_ request: WatchCreateRequest) {
        self = []
        if request.filters.contains(.noput) { insert(.noPut) }
        if request.filters.contains(.nodelete) { insert(.noDelete) }
        if request.prevKV { insert(.previous) }
        if request.progressNotify { insert(.progress) }
        if request.fragment { insert(.fragments) }
    }
}
