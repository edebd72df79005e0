//  The links between machines, which partitions cut.

import RuntimeCore

/// The working links, and the delivery times of messages.
struct SimulatedNetwork {
    private struct Link: Hashable {
        let from: Int
        let to: Int

        init(from: SimulatedMember, to: SimulatedMember) {
            self.from = from.number
            self.to = to.number
        }
    }

    private var random: RandomSource
    private var cut: Set<Link> = []
    /// Streams keep their order.
    private var lastArrival: [Link: UInt64] = [:]
    /// The bandwidth of the links to a machine, by its number, if it differs from the usual one.
    var bytesPerSecond: [Int: Int] = [:]
    private let usualBytesPerSecond: Int?
    /// Until when each link is busy with appends and snapshots.
    private var busyUntil: [Link: UInt64] = [:]

    init(random: RandomSource, bytesPerSecond: Int?) {
        self.random = random
        usualBytesPerSecond = bytesPerSecond
    }

    /// Returns when the last of `bytes` has left, after the earlier appends and snapshots of the
    /// link; `nil` if the link has no limit. Other messages have a connection of their own.
    mutating func departure(
        of bytes: Int, from: SimulatedMember, to: SimulatedMember, at time: UInt64
    ) -> UInt64? {
        guard let rate = bytesPerSecond[to.number] ?? usualBytesPerSecond else { return nil }
        let link = Link(from: from, to: to)
        let end = max(time, busyUntil[link] ?? 0) + UInt64(bytes * 1_000_000_000 / rate)
        busyUntil[link] = end
        return end
    }

    /// Returns the arrival time; `nil` if the message is lost.
    mutating func arrival(from: SimulatedMember, to: SimulatedMember, at time: UInt64, isLost: Bool)
        -> UInt64?
    {
        let link = Link(from: from, to: to)
        if isLost || cut.contains(link) { return nil }
        // Messages of the pipeline can overtake the stream.
        if random.oneIn(10) { return time }
        let arrival = max(time, lastArrival[link] ?? 0)
        lastArrival[link] = arrival
        return arrival
    }

    mutating func cutBoth(_ a: SimulatedMember, _ b: SimulatedMember) {
        cut.insert(Link(from: a, to: b))
        cut.insert(Link(from: b, to: a))
    }

    mutating func cutOneWay(from: SimulatedMember, to: SimulatedMember) {
        cut.insert(Link(from: from, to: to))
    }
    mutating func heal() { cut.removeAll() }

    mutating func reconnect(_ a: SimulatedMember, _ b: SimulatedMember) {
        cut.subtract([Link(from: a, to: b), Link(from: b, to: a)])
    }

    /// Whether requests and responses between the members can arrive.
    func connects(_ a: SimulatedMember, _ b: SimulatedMember) -> Bool {
        !cut.contains(Link(from: a, to: b)) && !cut.contains(Link(from: b, to: a))
    }
}
