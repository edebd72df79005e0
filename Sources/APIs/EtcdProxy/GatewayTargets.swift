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
    /// The position of the round robin among the targets of weight 0.
    private var unweightedPicks = 0

    init(_ targets: [GatewayTarget]) { all = targets }

    /// Returns the index of the next target, or `nil` while none works.
    mutating func pick(using random: inout some RandomNumberGenerator) -> Int? {
        let working = all.indices.filter { !inactive.contains($0) }
        guard let best = working.map({ all[$0].priority }).min() else { return nil }
        let choice = working.filter { all[$0].priority == best }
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

    mutating func activate(_ index: Int) { inactive.remove(index) }
}
