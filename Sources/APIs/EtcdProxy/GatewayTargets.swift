//  The targets of a TCP gateway, and the selection of the next one.

/// A target with the fields of an SRV record (RFC 2782).
package struct GatewayTarget: Sendable, Hashable {
    package let host: String
    package let port: UInt16
    /// The priority, where lower values come first. A target is used only while all targets with
    /// lower values have failed.
    package let priority: UInt16
    /// Share among the targets of one priority; targets with weight 0 have equal shares.
    package let weight: UInt16

    package init(host: String, port: UInt16, priority: UInt16 = 0, weight: UInt16 = 0) {
        self.host = host
        self.port = port
        self.priority = priority
        self.weight = weight
    }

    /// `host:port`, with brackets around an IPv6 address.
    package var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// The targets, and which of them have failed.
struct GatewayTargets: Sendable {
    /// One in this many connections goes to a target of weight 0 if others have a weight.
    static let unweightedShare = 100

    private(set) var all: [GatewayTarget]
    private var inactive: Set<Int> = []
    /// The targets whose retry is scheduled or running. They may have become active since.
    private var retried: Set<Int> = []
    /// The position of the round robin among the targets of weight 0.
    private var unweightedPicks = 0

    init(_ targets: [GatewayTarget]) { all = targets }

    /// Returns the index of the next target, or `nil` if a connection has tried them all.
    /// Inactive targets come last. They may work again, as after a rolling restart.
    mutating func pick(except tried: Set<Int>, using random: inout some RandomNumberGenerator)
        -> Int?
    {
        let untried = all.indices.filter { !tried.contains($0) }
        let active = untried.filter { !inactive.contains($0) }
        let candidates = active.isEmpty ? untried : active
        guard let best = candidates.map({ all[$0].priority }).min() else { return nil }
        let choice = candidates.filter { all[$0].priority == best }
        let weighted = choice.filter { all[$0].weight > 0 }
        let unweighted = choice.filter { all[$0].weight == 0 }
        let takesUnweighted =
            weighted.isEmpty
            || (!unweighted.isEmpty
                && Int.random(in: 0..<GatewayTargets.unweightedShare, using: &random) == 0)
        if takesUnweighted {
            defer { unweightedPicks &+= 1 }
            return unweighted[unweightedPicks % unweighted.count]
        }
        let total = weighted.reduce(0) { $0 + Int(all[$1].weight) }
        var place = Int.random(in: 0..<total, using: &random)
        for index in weighted {
            place -= Int(all[index].weight)
            if place < 0 { return index }
        }
        return weighted.last
    }

    /// Marks a target as failed. Returns false if it was already marked.
    mutating func deactivate(_ index: Int) -> Bool { inactive.insert(index).inserted }

    /// Marks a target as working. Returns false if it was already active.
    mutating func activate(_ index: Int) -> Bool { inactive.remove(index) != nil }

    /// Returns whether the caller must schedule a retry, and call `endRetry` after it. That is the
    /// case if the target is inactive and has no retry yet.
    mutating func beginRetry(_ index: Int) -> Bool {
        inactive.contains(index) && retried.insert(index).inserted
    }

    mutating func endRetry(_ index: Int) { retried.remove(index) }
}
