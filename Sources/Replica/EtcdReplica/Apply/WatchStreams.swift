//  The watch streams of clients: passes their commands to the watch hub, and notifies their event
//  loops of new deliveries.

import DequeModule
import EtcdMVCC
import EtcdStateMachine
import RuntimeCore

/// The open watch streams of a member, and their queued commands. The apply role owns it.
struct WatchStreams {
    private let v3State: V3State
    private var addresses: [UInt64: ReplyAddress] = [:]
    /// Commands for the next run, oldest first.
    private var waiting: Deque<WatchCommand> = []
    /// How many more commands the current run of the apply role may execute.
    private var budget = Limits.watchRequestsPerRun

    init(of v3State: V3State) { self.v3State = v3State }

    var backlog: Int { waiting.count }

    var wakeAt: Instant? { waiting.isEmpty ? v3State.hub.wakeAt : Instant(nanoseconds: 0) }

    /// Executes a command, or queues it for the next run if this run has used up its budget. So
    /// clients with very many watches do not delay writes.
    mutating func take(_ command: WatchCommand, now: Instant) {
        if waiting.isEmpty, budget > 0 {
            execute(command, now: now)
        } else {
            waiting.append(command)
        }
    }

    private mutating func execute(_ command: WatchCommand, now: Instant) {
        budget -= 1
        let hub = v3State.hub
        if let (stream, bytes) = command.request { hub.received(from: stream, bytes: bytes) }
        switch command {
        case .open(let outbox, let address):
            addresses[outbox.streamID] = address
            hub.open(outbox)
        case .create(let stream, let request): hub.create(stream, request, now: now)
        case .reject(let stream, let reason): hub.reject(stream, reason: reason)
        case .cancel(let stream, let watch): hub.cancel(stream, watch)
        case .requestProgress(let stream): hub.requestProgress(stream)
        case .drained(let stream): hub.drained(stream)
        case .close(let stream):
            hub.close(stream)
            addresses[stream] = nil
        }
    }

    /// Executes queued commands and the due work of the watch hub, and notifies the streams that
    /// have new deliveries. Call it at the end of each run of the apply role.
    mutating func run(now: Instant, _ replies: inout ReplyBatches) {
        while budget > 0, let command = waiting.popFirst() {
            execute(command, now: now)
            // Releases the memory of a burst.
            if waiting.isEmpty { waiting = [] }
        }
        budget = Limits.watchRequestsPerRun
        let hub = v3State.hub
        if let wake = hub.wakeAt, wake <= now { hub.run(now: now) }
        for stream in hub.takeDirty() {
            if let address = addresses[stream] { replies.add(address, .watchReady) }
        }
    }

    /// Closes the streams whose `.close` command was lost, and publishes the watch metrics.
    mutating func check(now: Instant) {
        for stream in v3State.views.takeLostCloses() { take(.close(stream: stream), now: now) }
        let counts = v3State.hub.counts
        v3State.views.metrics.watches.withLock { $0 = counts }
    }
}
