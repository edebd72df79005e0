//  Delivers past events to watchers that are behind the current revision (not synced), a bounded
//  amount at a time.

import DequeModule
import EtcdProto
import RuntimeCore

extension WatchHub {
    /// Delivers past events to the watchers at the front of the queue.
    ///
    /// A watcher that reaches the current revision becomes synced. One that has received only a
    /// part goes to the back of the queue, so that it does not delay other watchers. Watchers that
    /// were not served before the work limit was reached stay at the front.
    func catchUp() {
        if queue.isEmpty { return }
        var batch = takeBatch()
        var budget = CatchUpBudget(
            revisions: settings.runRevisionsMax, bytes: settings.runBytesMax)
        while !batch.isEmpty, !budget.isUsedUp, !history.isCorrupted {
            scan(&batch, &budget)
        }
        for number in batch.reversed() { queue.prepend(reference(to: number)) }
    }

    /// Notifies the synced watchers of the newest revision, if `notify` was not called for it
    /// because its events were too many for the memory. They are read from the history instead.
    ///
    /// The watchers do not wait in the queue, where a compaction could overtake them.
    package func notifyFromHistory() {
        guard history.currentRevision > revision else { return }
        revision = history.currentRevision
        if watcherCount == slowCount { return }
        var places: Set<Int32> = []
        _ = history.events(from: revision, through: revision, maxRevisions: 1) { event in
            group.forEachPlace(containing: event.key) { places.insert($0) }
            return true
        }
        var batch: [Int32] = []
        for place in places.sorted() {
            group.forEachMember(of: place) { number in
                guard watchers[number].pace == .synced, watchers[number].next <= revision
                else { return }
                watchers[number].next = revision
                setPace(.queued, of: number)
                batch.append(number)
            }
        }
        var budget = CatchUpBudget(revisions: 1, bytes: .max)
        if !batch.isEmpty { scan(&batch, &budget) }
    }

    /// Takes watchers from the front of the queue, and returns those that can receive events now.
    /// It cancels a watcher whose next revision is compacted, and suspends one whose outbox is
    /// full.
    private func takeBatch() -> [Int32] {
        var batch: [Int32] = []
        while batch.count < settings.runWatchersMax, let reference = queue.popFirst() {
            let number = reference.number
            guard isCurrent(reference), watchers[number].pace == .queued else { continue }
            let stream = watchers[number].stream
            if streams[stream].isClosed { continue }
            if watchers[number].next < history.compactRevision {
                cancelCompacted(number)
            } else if !streams[stream].outbox.hasRoomOrWillNotify() {
                stall(number)
            } else {
                batch.append(number)
            }
        }
        return batch
    }

    /// Makes one pass over the history for the watchers in `batch`.
    ///
    /// The pass starts at the next revision of the watcher that has waited longest. It starts
    /// earlier if that serves other watchers, too, but not so early that the work limit would end
    /// the pass before it reaches that first watcher.
    private func scan(_ batch: inout [Int32], _ budget: inout CatchUpBudget) {
        let oldest = watchers[batch[0]].next
        let earliest = oldest - Int64(settings.runRevisionsMax / 2)
        var cursor = oldest
        for number in batch where watchers[number].next >= earliest {
            cursor = min(cursor, watchers[number].next)
        }
        var window = CatchUpWindow(random: random.split(), budget: settings.budget)
        for number in batch where watchers[number].next >= cursor {
            let watcher = watchers[number]
            window.add(
                number, at: group.range(of: number), watcher.options.intersection(.content),
                from: watcher.next)
        }
        while cursor <= revision, !budget.isUsedUp, window.hasReaders {
            let start = cursor
            var bytes = 0
            let last = history.events(
                from: start, through: revision, maxRevisions: budget.nextRevisions
            ) { event in
                bytes += event.record.count + CatchUpBudget.eventBytes
                collect(event, in: &window)
                return window.hasReaders
            }
            if history.isCorrupted { return }
            precondition(last >= start, "history makes no progress")
            cursor = last + 1
            budget.spend(revisions: Int(cursor - start), bytes: bytes)
        }
        for collector in window.collectors.indices {
            flush(&window.collectors[collector], through: cursor - 1)
        }
        settle(&batch, window, cursor: cursor)
    }

    private func collect(_ event: StoreEvent, in window: inout CatchUpWindow) {
        var encoder = EventEncoder(event)
        for index in window.takers(of: event) {
            if window.collectors[index].isComplete(before: event.modRevision, settings) {
                flush(&window.collectors[index], through: event.modRevision - 1)
            }
            let needsPrevious = window.collectors[index].options.contains(.previous)
            let encoded = encoder.encoded(previousFrom: needsPrevious ? history : nil)
            window.collectors[index].append(encoded, revision: event.modRevision)
            if !window.charge(index) { starve(&window.collectors[index]) }
        }
    }

    /// Drops the collected events, and suspends their watchers until there may be memory again.
    private func starve(_ collector: inout CatchUpCollector) {
        guard let batch = collector.take() else { return }
        for number in exchange(&collector.members, with: []) {
            watchers[number].next = batch.firstRevision
            setPace(.stalled, of: number)
            starved.append(reference(to: number))
        }
    }

    /// Delivers the collected events. A watcher whose outbox has no room for them is suspended, and
    /// takes no further part in this pass.
    ///
    /// - Parameter last: the revision up to which no event is missing. It goes into the response
    ///   header, because some clients resume at that revision.
    private func flush(_ collector: inout CatchUpCollector, through last: Int64) {
        guard let batch = collector.take() else { return }
        let events = EncodedEvents(batch.events, budget: settings.budget)
        collector.members.removeAll { number in
            if offer(events, to: number, revision: last) {
                watchers[number].next = batch.lastRevision + 1
                return false
            }
            watchers[number].next = batch.firstRevision
            stall(number)
            return true
        }
    }

    /// Updates the watchers after a pass that covered all revisions below `cursor`.
    private func settle(_ batch: inout [Int32], _ window: borrowing CatchUpWindow, cursor: Int64) {
        let reached = window.members.filter { $0.next < cursor }
        for (member, _) in reached where watchers[member].pace == .queued {
            watchers[member].next = cursor
            if cursor > revision {
                setPace(.synced, of: member)
            } else {
                queue.append(reference(to: member))
            }
        }
        let settled = Set(reached.map(\.number))
        batch.removeAll { settled.contains($0) }
    }
}

/// The number of revisions and bytes that one call of `run` may still read from the history.
private struct CatchUpBudget {
    /// The fixed cost of an event in the budget, which is added to its size.
    static let eventBytes = 64

    private var revisions: Int
    private var bytes: Int
    /// The number of revisions to read in the next step, based on their average size so far.
    private(set) var nextRevisions: Int

    init(revisions: Int, bytes: Int) {
        self.revisions = revisions
        self.bytes = bytes
        nextRevisions = min(16, revisions)
    }

    var isUsedUp: Bool { revisions <= 0 || bytes <= 0 }

    mutating func spend(revisions spent: Int, bytes spentBytes: Int) {
        revisions -= spent
        bytes -= spentBytes
        let average = max(1, spentBytes / spent)
        nextRevisions = max(1, min(512, revisions, bytes / average))
    }
}

/// The watchers of one pass over history.
private struct CatchUpWindow: ~Copyable {
    private struct Kind: Hashable {
        let range: KeyRange
        let options: UInt8
        let next: Int64
    }

    var collectors: [CatchUpCollector] = []
    /// The watchers of this pass, and the revision at which each starts.
    private(set) var members: [(number: Int32, next: Int64)] = []
    private var kinds: [Kind: Int] = [:]
    private var group: WatcherGroup
    /// The account of the collectors, whose events belong to no connection yet.
    private let memory: ClientMemory
    /// Whether one response may still grow beyond the memory budget. A pass that begins with room
    /// allows that once, because a revision cannot be divided.
    private var hasExemption: Bool

    init(random: RandomSource, budget: MemoryBudget) {
        group = WatcherGroup(random: random)
        memory = ClientMemory(client: "", budget: budget)
        hasExemption = budget.hasRoom(for: .events)
    }

    /// Counts the growth of a collector against the memory budget. Returns false if there is no
    /// room for it.
    mutating func charge(_ index: Int) -> Bool {
        let bytes = collectors[index].memoryBytes
        guard bytes - collectors[index].chargedBytes > MemoryBudget.smallBytes else { return true }
        if !collectors[index].isExempt, !memory.budget.admits(bytes, .events) {
            guard exchange(&hasExemption, with: false) else { return false }
            collectors[index].isExempt = true
        }
        collectors[index].charge(to: memory)
        return true
    }

    /// Adds a watcher to the pass. Watchers that need the same events share a collector, so the
    /// events are encoded only once.
    mutating func add(
        _ number: Int32, at range: KeyRange, _ options: Watcher.Options, from next: Int64
    ) {
        members.append((number, next))
        let kind = Kind(range: range, options: options.rawValue, next: next)
        if let collector = kinds[kind] {
            collectors[collector].members.append(number)
            return
        }
        kinds[kind] = collectors.count
        group.add(Int32(collectors.count), at: range)
        collectors.append(CatchUpCollector(options: options, next: next, members: [number]))
    }

    /// Whether any watcher still takes part in the pass. False if all their outboxes are full.
    var hasReaders: Bool { collectors.contains { !$0.members.isEmpty } }

    func takers(of event: StoreEvent) -> [Int] {
        var takers: [Int] = []
        group.forEachMember(containing: event.key) { index in
            if collectors[Int(index)].takes(event) { takers.append(Int(index)) }
        }
        return takers
    }
}

/// Collects the events of the next response for a group of watchers that need the same events.
private struct CatchUpCollector {
    let options: Watcher.Options
    let next: Int64
    var members: [Int32]
    /// Whether the current response may exceed the memory budget.
    var isExempt = false
    /// The memory of the collected events, and the part of it that `charge` counts.
    var memoryBytes: Int { events.memoryBytes }
    private(set) var chargedBytes = 0
    private var charge: MemoryCharge?
    private var events = EventList()
    private var revisions = 0
    private var firstRevision: Int64 = 0
    private var lastRevision: Int64 = 0

    init(options: Watcher.Options, next: Int64, members: [Int32]) {
        self.options = options
        self.next = next
        self.members = members
    }

    func takes(_ event: StoreEvent) -> Bool {
        event.modRevision >= next && options.wants(event) && !members.isEmpty
    }

    /// Whether the response must be delivered before an event of `revision` is added.
    func isComplete(before revision: Int64, _ settings: WatchHub.Settings) -> Bool {
        guard revision != lastRevision else { return false }
        if memoryBytes >= MemoryBudget.smallBytes / 2, settings.budget.isScarce(.events) {
            return true
        }
        return revisions >= settings.responseRevisionsMax
            || events.byteCount >= settings.responseBytesMax
    }

    mutating func append(_ event: EncodedEvent, revision: Int64) {
        if events.count == 0 { firstRevision = revision }
        if events.count == 0 || revision != lastRevision { revisions += 1 }
        lastRevision = revision
        events.append(event)
    }

    mutating func charge(to memory: ClientMemory) {
        charge = charge ?? MemoryCharge(0, .events, to: memory)
        charge?.resize(to: memoryBytes)
        chargedBytes = memoryBytes
    }

    mutating func take() -> (events: EventList, firstRevision: Int64, lastRevision: Int64)? {
        if events.count == 0 { return nil }
        defer { self = CatchUpCollector(options: options, next: next, members: members) }
        return (events, firstRevision, lastRevision)
    }
}
