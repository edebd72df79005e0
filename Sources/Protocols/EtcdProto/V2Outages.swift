//  The times in which no client could renew a v2 key (Documentation/V2Keys.md, "Expiry after an
//  outage").

package import Protobuf
package import RuntimeCore

/// The recent outages of a cluster, and how long they hold back the expiry of each v2 key.
///
/// The leader updates this value, and sends it with its heartbeats. All times are milliseconds
/// since 1970 on the wall clock, like the expirations of keys.
package struct V2Outages: Sendable, Hashable {
    package struct Outage: Sendable, Hashable {
        package var start: Int64
        package var end: Int64
        /// The store index at the end. Keys with a higher modified index have lost no time.
        package var storeIndex: UInt64

        package var length: Int64 { end - start }
        /// For how long after its end the outage holds the keys.
        package var hold: Int64 { min(length, holdMillisecondsMax) }
    }

    /// An outage holds no key for longer than this after its end.
    package static let holdMillisecondsMax: Int64 = 60_000
    /// Bounds the size of a heartbeat, if the leader changes all the time.
    private static let countMax = 32
    /// Later times are corrupted, and could overflow a sum.
    private static let timeMax = Int64.max / 1_000_000

    /// The last time at which clients could renew keys; 0 if it is not known.
    package var servedUntil: Int64 = 0
    /// The outages that may still hold a key, oldest first.
    package private(set) var outages: [Outage] = []

    package init() {}

    /// Records that clients could not renew keys from `start` until `end`.
    package mutating func add(from start: Int64, until end: Int64, storeIndex: UInt64) {
        outages.append(Outage(start: start, end: end, storeIndex: storeIndex))
        if outages.count > Self.countMax,
            let shortest = outages.indices.min(by: { outages[$0].length < outages[$1].length })
        {
            outages.remove(at: shortest)
        }
    }

    /// Records that clients can renew keys at `now`, and forgets the outages that are long past.
    package mutating func serve(at now: Int64) {
        servedUntil = now
        // The clock may have been set back.
        for place in outages.indices {
            outages[place].end = min(outages[place].end, now)
            outages[place].start = min(outages[place].start, now)
        }
        while let first = outages.first,
            now - first.end - outages.dropFirst().reduce(0, { $0 + $1.length })
                >= Self.holdMillisecondsMax
        {
            outages.removeFirst()
        }
    }

    /// Returns the time from which a key may be deleted.
    ///
    /// The length of an outage is added to the life of each key that was written before its end. A
    /// key also stays for that length after the end, so that its client has time to come back. The
    /// latter applies only if the outage began before the key's own expiration; otherwise a series
    /// of elections could hold a key forever.
    package func deadline(ofExpiration expiration: Int64, modifiedIndex: UInt64) -> Int64 {
        var deadline = expiration
        for outage in outages where deadline > outage.start {
            var held = modifiedIndex <= outage.storeIndex ? deadline + outage.length : deadline
            if expiration > outage.start { held = max(held, outage.end + outage.length) }
            deadline = max(deadline, min(held, outage.end + Self.holdMillisecondsMax))
        }
        return deadline
    }

    package init(decoding bytes: Bytes) throws(ProtobufError) {
        func time(_ value: Int64) -> Int64 { min(max(0, value), Self.timeMax) }
        var reader = ProtobufReader(bytes)
        var (start, end): (Int64, Int64) = (0, 0)
        while let field = try reader.next() {
            switch field {
            case 1: servedUntil = time(try reader.signed())
            case 2: start = time(try reader.signed())
            case 3: end = time(try reader.signed())
            case 4: add(from: start, until: max(start, end), storeIndex: try reader.unsigned())
            default: try reader.skip()
            }
        }
    }

    /// The value as a protobuf message, which is never empty. Fields 2 to 4 repeat for each outage.
    package var encoded: Bytes {
        var output: [UInt8] = []
        output.appendField(1, UInt64(bitPattern: servedUntil))
        for outage in outages {
            output.appendField(2, UInt64(bitPattern: outage.start))
            output.appendField(3, UInt64(bitPattern: outage.end))
            output.appendField(4, outage.storeIndex)
        }
        return Bytes(output)
    }
}
