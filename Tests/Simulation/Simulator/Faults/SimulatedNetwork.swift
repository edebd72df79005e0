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

    init(random: RandomSource) { self.random = random }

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
