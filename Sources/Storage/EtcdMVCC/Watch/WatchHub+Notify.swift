//  Delivers new writes to synced watchers.

import EtcdProto

extension WatchHub {
    /// Notifies the synced watchers of a write. `events` are all events of `revision`, in order.
    package func notify(revision: Int64, _ events: [StoreEvent]) {
        precondition(revision > self.revision, "revisions must ascend")
        self.revision = revision
        if events.count == 1 {
            notify(events[0])
        } else {
            notifySeveral(events)
        }
    }

    private func notify(_ event: StoreEvent) {
        var encoder = EventEncoder(event)
        group.forEachMember(containing: event.key) { number in
            guard takes(number, event) else { return }
            let needsPrevious = watchers[number].options.contains(.previous)
            send(encoder.encoded(previousFrom: needsPrevious ? history : nil), to: number)
        }
    }

    private func takes(_ number: Int32, _ event: StoreEvent) -> Bool {
        watchers[number].pace == .synced && watchers[number].next <= revision
            && watchers[number].options.wants(event)
    }

    /// Delivers a revision with several events. It first finds the events in each watched range,
    /// and then filters them once for each combination of options that the watchers of that range
    /// have.
    private func notifySeveral(_ events: [StoreEvent]) {
        var encoder = RevisionEncoder(events)
        for match in group.match(events) { deliver(match, of: &encoder) }
    }

    private func deliver(_ match: WatcherGroup.Match, of encoder: inout RevisionEncoder) {
        // One entry for each combination of options. Outer `nil`: not encoded yet; inner `nil`: no
        // events.
        var made = [EncodedEvents??](
            repeating: nil, count: Int(Watcher.Options.content.rawValue) + 1)
        group.forEachMember(of: match.place) { number in
            guard watchers[number].pace == .synced, watchers[number].next <= revision
            else { return }
            let options = watchers[number].options.intersection(.content)
            let events: EncodedEvents?
            if let known = made[Int(options.rawValue)] {
                events = known
            } else {
                let wanted = match.events.filter { options.wants(encoder[$0]) }
                events =
                    wanted.isEmpty
                    ? nil
                    : encoder.encoded(
                        wanted, previousFrom: options.contains(.previous) ? history : nil)
                made[Int(options.rawValue)] = .some(events)
            }
            if let events { send(events, to: number) }
        }
    }

    /// Adds events of the current revision to the outbox of a synced watcher. If it is full, the
    /// watcher reads them from history later.
    private func send(_ events: EncodedEvents, to number: Int32) {
        let isTaken = offer(events, to: number, revision: revision)
        if !isTaken {
            watchers[number].next = revision
            stall(number)
        }
    }

    func offer(_ events: EncodedEvents, to number: Int32, revision: Int64) -> Bool {
        if history.isCorrupted { return false }
        let count = events.count
        let stream = watchers[number].stream
        let isTaken = streams[stream].outbox.offer(
            .events(
                id: watchers[number].id, revision: revision,
                mayFragment: watchers[number].options.contains(.fragments), events),
            events: count, bytes: events.byteCount)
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
