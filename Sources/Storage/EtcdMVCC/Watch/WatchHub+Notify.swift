//  Delivers new writes to synced watchers.

import EtcdProto
import RuntimeCore

extension WatchHub {
    /// Notifies the synced watchers of a write. `events` are all events of `revision`, in order.
    package func notify(revision: Int64, _ events: [StoreEvent]) {
        precondition(revision > self.revision, "revisions must ascend")
        self.revision = revision
        var encoder = RevisionEncoder(events, budget: settings.budget)
        if events.count == 1 {
            notify(events[0], &encoder)
        } else {
            for match in group.match(events) { deliver(match, of: &encoder) }
        }
    }

    private func notify(_ event: StoreEvent, _ encoder: inout RevisionEncoder) {
        group.forEachMember(containing: event.key) { number in
            guard takes(number, event) else { return }
            let needsPrevious = watchers[number].options.contains(.previous)
            send(encoder.all(previousFrom: needsPrevious ? history : nil), to: number)
        }
    }

    private func takes(_ number: Int32, _ event: StoreEvent) -> Bool {
        watchers[number].pace == .synced && watchers[number].next <= revision
            && watchers[number].options.wants(event)
    }

    /// The events of a revision for one range and one combination of options.
    private enum Selection {
        case nothing
        /// The events are `nil` if the memory budget has no room for them.
        case events(EncodedEvents?)
    }

    /// Delivers the events of a revision that are in one watched range. It filters them once for
    /// each combination of options that the watchers of that range have.
    private func deliver(_ match: WatcherGroup.Match, of encoder: inout RevisionEncoder) {
        var made = [Selection?](repeating: nil, count: Int(Watcher.Options.content.rawValue) + 1)
        group.forEachMember(of: match.place) { number in
            guard watchers[number].pace == .synced, watchers[number].next <= revision
            else { return }
            let options = watchers[number].options.intersection(.content)
            let slot = Int(options.rawValue)
            if made[slot] == nil {
                let wanted = match.events.filter { options.wants(encoder[$0]) }
                let source = options.contains(.previous) ? history : nil
                made[slot] =
                    wanted.isEmpty
                    ? .nothing : .events(encoder.encoded(wanted, previousFrom: source))
            }
            if case .events(let events) = made[slot] { send(events, to: number) }
        }
    }

    /// Adds events of the current revision to the outbox of a synced watcher. If that is full, or
    /// if there was no memory for the events, the watcher reads them from the history later.
    private func send(_ events: EncodedEvents?, to number: Int32) {
        if let events, offer(events, to: number, revision: revision) { return }
        watchers[number].next = revision
        if events == nil { enqueue(number) } else { stall(number) }
    }

    func offer(_ events: EncodedEvents, to number: Int32, revision: Int64) -> Bool {
        if history.isCorrupted { return false }
        let count = events.count
        let stream = watchers[number].stream
        let isTaken = streams[stream].outbox.offer(
            .events(
                id: watchers[number].id, revision: revision,
                mayFragment: watchers[number].options.contains(.fragments), events))
        guard isTaken else { return false }
        watchers[number].isQuiet = false
        eventsSent &+= UInt64(count)
        markDirty(stream)
        return true
    }

    /// Suspends a watcher until its outbox has room.
    func stall(_ number: Int32) {
        setPace(.stalled, of: number)
        streams[watchers[number].stream].stalled.append(reference(to: number))
    }
}
