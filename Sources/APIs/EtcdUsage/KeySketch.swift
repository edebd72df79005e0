//  Finds the busiest keys among any number of keys, in a fixed memory.

import EtcdProto
import Glibc
import RuntimeCore

/// A table of the frequent-items algorithm by Misra and Gries, for each set of four slots. A key
/// without a slot wears down the credit of its set, and takes the first slot that has none left.
/// So it never adds to the counts of a key, and they lack only what came before it had a slot.
struct KeySketch {
    /// Of a longer key, only the beginning is kept.
    static let keyBytesMax = 256
    /// The most memory of a slot, with its keys and the account of a closed connection.
    static let slotBytes = 320 + 2 * keyBytesMax + ClientAccount.memoryBytes
    private static let ways = 4
    /// A miss costs the set this fraction of its weight. So a flood of new keys seldom copies one.
    private static let wearDivisor = 8

    private struct Slot {
        var meter = LoadMeter(now: 0)
        var key: [UInt8] = []
        var rangeEnd: [UInt8] = []
        var isV2 = false
        var isCut = false
        /// The candidate of a majority vote among the hosts, and then among its connections.
        var client: ClientAccount?
        var lead = 0
        var connectionLead = 0
        /// One bit for each host, chosen by its hash.
        var hosts = SIMD4<UInt64>()

        /// Estimates the number of hosts from the bits that none has set.
        var hostCount: Int64 {
            let unset = (0..<4).reduce(0) { $0 + (~hosts[$1]).nonzeroBitCount }
            return Int64((256 * log(256 / max(0.5, Double(unset)))).rounded())
        }

        mutating func vote(for voter: ClientAccount, weight: Int) {
            hosts[voter.origin >> 6 & 3] |= 1 << UInt64(voter.origin & 63)
            let isSameHost = client?.origin == voter.origin
            lead += isSameHost ? weight : -weight
            if isSameHost { connectionLead += client === voter ? weight : -weight }
            guard lead <= 0 || connectionLead < 0 else { return }
            client = voter
            lead = abs(lead)
            connectionLead = isSameHost ? -connectionLead : lead
        }
    }

    private struct Header {
        var hashes = SIMD4<UInt32>()
        var credits = SIMD4<Int>()
    }

    private var headers: [Header]
    private var slots: [Slot]
    /// When the credits are next reduced to the recent loads.
    private var nextDecay = 0

    init(bytesMax: Int) {
        let sets = min(256, max(4, bytesMax / (Self.ways * Self.slotBytes)))
        headers = Array(repeating: Header(), count: sets)
        slots = Array(repeating: Slot(), count: sets * Self.ways)
    }

    mutating func add(_ use: Use, of keys: borrowing UsedKeys, by client: ClientAccount, now: Int) {
        if now >= nextDecay { decay(now: now) }
        var hash = CRC32C.extend(keys.isV2 ? 1 : 0, with: keys.key)
        if !keys.rangeEnd.isEmpty { hash = CRC32C.extend(~hash, with: keys.rangeEnd) }
        let set = Int((UInt64(hash &* 0x9E37_79B1) * UInt64(headers.count)) >> 32)
        let weight = use.bytes + Int(use.requests) * Int(Load.requestWeight)
        guard let way = find(keys, hash, in: set) ?? admit(keys, hash, weight, in: set, now: now)
        else { return }
        headers[set].credits[way] &+= weight
        let place = set * Self.ways + way
        slots[place].meter.add(use, now: now)
        slots[place].vote(for: client, weight: weight)
    }

    private func find(_ keys: borrowing UsedKeys, _ hash: UInt32, in set: Int) -> Int? {
        for way in 0..<Self.ways where headers[set].hashes[way] == hash {
            let place = set * Self.ways + way
            if slots[place].client != nil, Bytes(slots[place].key) == Self.cut(keys.key) {
                return way
            }
        }
        return nil
    }

    /// Wears down the set, and gives the keys a slot if one has no credit left.
    private mutating func admit(
        _ keys: borrowing UsedKeys, _ hash: UInt32, _ weight: Int, in set: Int, now: Int
    ) -> Int? {
        let least = headers[set].credits.min()
        let wear = min(least, weight / Self.wearDivisor)
        headers[set].credits &-= wear
        guard wear == least,
            let way = (0..<Self.ways).first(where: { headers[set].credits[$0] == 0 })
        else { return nil }
        headers[set].hashes[way] = hash
        let place = set * Self.ways + way
        slots[place].meter = LoadMeter(now: now)
        slots[place].key.removeAll(keepingCapacity: true)
        slots[place].key.append(contentsOf: Self.cut(keys.key))
        slots[place].rangeEnd.removeAll(keepingCapacity: !keys.rangeEnd.isEmpty)
        slots[place].rangeEnd.append(contentsOf: Self.cut(keys.rangeEnd))
        slots[place].isV2 = keys.isV2
        slots[place].isCut = max(keys.key.count, keys.rangeEnd.count) > Self.keyBytesMax
        slots[place].client = nil
        slots[place].lead = 0
        slots[place].hosts = .zero
        return way
    }

    private static func cut(_ key: Bytes) -> Bytes { key.prefix(keyBytesMax) }

    /// Keeps keys and clients that were busy long ago from holding their places.
    private mutating func decay(now: Int) {
        nextDecay = now + LoadMeter.periodMilliseconds
        for place in slots.indices {
            let weight = Int(slots[place].meter.reading(now: now).load.weight)
            let credit = headers[place / Self.ways].credits[place % Self.ways]
            headers[place / Self.ways].credits[place % Self.ways] = min(credit, weight)
            slots[place].lead = min(slots[place].lead, weight)
            slots[place].connectionLead = min(slots[place].connectionLead, weight)
        }
    }

    func usage(member: String, now: Int) -> [KeyUsage] {
        slots.compactMap { slot in
            let reading = slot.meter.reading(now: now)
            guard let client = slot.client, reading.load.weight > 0 else { return nil }
            var usage = KeyUsage()
            usage.keys = UsedKeys(Bytes(slot.key), rangeEnd: Bytes(slot.rangeEnd), isV2: slot.isV2)
            usage.keys?.isCut = slot.isCut
            usage.load = reading.load
            usage.writes = reading.writes
            usage.hosts = slot.hostCount
            usage.client = client.current.name(member: member)
            return usage
        }
    }
}

extension UsedKeys {
    /// A copy for a report, which is short and retains no request.
    var shortened: UsedKeys {
        var short = self
        short.key = Bytes(key.prefix(KeySketch.keyBytesMax).array)
        short.rangeEnd = Bytes(rangeEnd.prefix(KeySketch.keyBytesMax).array)
        short.isCut = short != self || isCut
        return short
    }
}
