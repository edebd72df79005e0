//  Counts the requests and bytes of about the last minute.

import EtcdProto
package import NIOCore

/// Counts in four periods, of which the newest is incomplete. So it covers 60 to 80 seconds. All
/// times are milliseconds of the monotonic clock.
struct LoadMeter {
    static let periodMilliseconds = 20_000
    private static let periods = 4

    private var bytes = SIMD4<Int>()
    private var requests = SIMD4<Int32>()
    private var writes = SIMD4<Int32>()
    private(set) var first: Int
    private(set) var last: Int

    init(now: Int) {
        first = now
        last = now
    }

    mutating func add(_ use: Use, now: Int) {
        advance(to: now)
        let place = last / Self.periodMilliseconds % Self.periods
        bytes[place] &+= use.bytes
        requests[place] &+= use.requests
        if use.isWrite { writes[place] &+= use.requests }
    }

    mutating func add(_ other: LoadMeter) {
        var other = other
        other.advance(to: last)
        advance(to: other.last)
        bytes &+= other.bytes
        requests &+= other.requests
        writes &+= other.writes
        first = min(first, other.first)
    }

    /// Empties the periods that have begun since the last use.
    private mutating func advance(to now: Int) {
        guard now > last else { return }
        let newest = now / Self.periodMilliseconds
        var period = max(last / Self.periodMilliseconds, newest - Self.periods)
        while period < newest {
            period += 1
            bytes[period % Self.periods] = 0
            requests[period % Self.periods] = 0
            writes[period % Self.periods] = 0
        }
        last = now
    }

    func reading(now: Int) -> (load: Load, writes: Int64) {
        var meter = self
        meter.advance(to: now)
        let start = (now / Self.periodMilliseconds + 1 - Self.periods) * Self.periodMilliseconds
        var load = Load()
        load.requests = Int64(meter.requests.wrappedSum())
        load.bytes = Int64(meter.bytes.wrappedSum())
        load.milliseconds = Int64(max(1, now - max(first, start)))
        load.idleMilliseconds = Int64(max(0, now - last))
        return (load, Int64(meter.writes.wrappedSum()))
    }
}

/// Something that a client has caused.
package struct Use {
    var requests: Int32
    var bytes: Int
    var isWrite: Bool

    /// - Parameter isRequest: false for further bytes of a request that is counted elsewhere.
    package init(bytes: Int, isRequest: Bool = true, isWrite: Bool = false) {
        requests = isRequest ? 1 : 0
        self.bytes = bytes
        self.isWrite = isWrite
    }
}

extension Load {
    /// How many bytes cost a member about as much as one request.
    static let requestWeight: Int64 = 2_048

    /// The work that the load causes, by which keys and clients are ranked.
    var weight: Int64 { bytes &+ requests &* Self.requestWeight }
}

extension NIODeadline {
    package var milliseconds: Int { Int(uptimeNanoseconds / 1_000_000) }
}
