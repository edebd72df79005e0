//  Finds the watchers of a key.

import RuntimeCore

/// A set of watchers ("members") with one key range each, which finds all whose range contains a
/// key. It finds single keys by a hash table, and ranges by an interval tree.
///
/// Members with equal ranges share a `Place`, so that work for a range is done once for all of
/// them. The caller assigns the numbers of the members. They should be small, because they index an
/// array. The order of all results depends only on the order of the calls.
///
/// A member with a key of its own takes about 35 bytes besides the key. The type is not copyable,
/// because every search would otherwise copy the references to all its arrays.
struct WatcherGroup: ~Copyable {
    /// One distinct key or key range, with the members that watch it.
    private struct Place {
        /// For a single key, its position in `keys`. For a range, the bitwise complement of its
        /// node number in `tree`, which is negative.
        var location: Int32
        var firstMember = none
    }

    /// A member's links in the circular list of the members of its place.
    private struct Link {
        var place = none
        var previous = none
        var next = none
    }

    /// A place and the events in its range.
    struct Match {
        let place: Int32
        /// Positions of the events, ascending.
        var events: [Int32]
    }

    private static let none: Int32 = -1
    /// The maximum length of a single key in `keys`; longer ones are stored as ranges in the tree.
    /// `keys` keeps the space of each length for reuse, so a client that keeps watching keys of new
    /// lengths could otherwise make it grow without bound.
    private static let storedKeyBytesMax = 1_024

    private var links: [Link] = []
    private var places: [Place] = []
    /// The unused places, grouped by the number of 4-byte words that they own in `keys`. Places of
    /// ranges own none.
    private var vacant: [Int: [Int32]] = [:]
    /// The bytes of all single keys, each after a word with its length. An unused place keeps its
    /// words for the next key of that size, so keys never move.
    private var keys: [UInt32] = []
    private var singles = NumberTable()
    private var tree: WatchIntervalTree

    init(random: RandomSource) { tree = WatchIntervalTree(random: random) }

    mutating func add(_ member: Int32, at range: KeyRange) {
        let place = makePlace(range)
        while links.count <= Int(member) { links.append(Link()) }
        let first = places[Int(place)].firstMember
        guard first != Self.none else {
            places[Int(place)].firstMember = member
            links[Int(member)] = Link(place: place, previous: member, next: member)
            return
        }
        let last = links[Int(first)].previous
        links[Int(member)] = Link(place: place, previous: last, next: first)
        links[Int(last)].next = member
        links[Int(first)].previous = member
    }

    mutating func remove(_ member: Int32) {
        let link = links[Int(member)]
        links[Int(member)] = Link()
        if link.next == member { return removePlace(link.place) }
        links[Int(link.previous)].next = link.next
        links[Int(link.next)].previous = link.previous
        if places[Int(link.place)].firstMember == member {
            places[Int(link.place)].firstMember = link.next
        }
    }

    func range(of member: Int32) -> KeyRange {
        let location = places[Int(links[Int(member)].place)].location
        return location < 0
            ? tree.range(at: ~location)
            : .single(withKey(at: location) { Bytes(Array($0)) })
    }

    /// Calls `body` with every member whose range contains `key`. `body` must not change the group.
    func forEachMember(containing key: Bytes, _ body: (Int32) -> Void) {
        forEachPlace(containing: key) { forEachMember(of: $0, body) }
    }

    /// Calls `body` with the members of a place, in the order in which they were added.
    func forEachMember(of place: Int32, _ body: (Int32) -> Void) {
        let first = places[Int(place)].firstMember
        var member = first
        repeat {
            let next = links[Int(member)].next
            body(member)
            member = next
        } while member != first
    }

    /// Returns the places whose ranges contain any of the events' keys.
    func match(_ events: [StoreEvent]) -> [Match] {
        var matches: [Match] = []
        var positions: [Int32: Int] = [:]
        for (number, event) in events.enumerated() {
            forEachPlace(containing: event.key) { place in
                if let position = positions[place] {
                    matches[position].events.append(Int32(number))
                } else {
                    positions[place] = matches.count
                    matches.append(Match(place: place, events: [Int32(number)]))
                }
            }
        }
        return matches
    }

    func forEachPlace(containing key: Bytes, _ body: (Int32) -> Void) {
        if !singles.isEmpty, let place = place(ofKey: key, hash: Self.hash(key)) { body(place) }
        if !tree.isEmpty { tree.forEach(containing: key, body) }
    }

    // MARK: places

    private mutating func makePlace(_ range: KeyRange) -> Int32 {
        var range = range
        if range.isSingle {
            let key = range.start
            if key.count <= Self.storedKeyBytesMax, keys.count < Int32.max { return makePlace(key) }
            range = KeyRange(start: key, end: .before(Bytes(key.array + [0])))
        }
        if let place = tree.value(of: range) { return place }
        let place = vacant[0]?.popLast() ?? Int32(places.count)
        let made = Place(location: ~tree.insert(range, value: place))
        if Int(place) == places.count { places.append(made) } else { places[Int(place)] = made }
        return place
    }

    private mutating func makePlace(_ key: Bytes) -> Int32 {
        let hash = Self.hash(key)
        if let place = place(ofKey: key, hash: hash) { return place }
        let words = Self.words(keyCount: key.count)
        let place: Int32
        if let known = vacant[words]?.popLast() {
            place = known
        } else {
            place = Int32(places.count)
            places.append(Place(location: Int32(keys.count)))
            keys.append(contentsOf: repeatElement(0, count: words))
        }
        let location = Int(places[Int(place)].location)
        keys[location] = UInt32(key.count)
        keys.withUnsafeMutableBytes { keys in
            key.withUnsafeBytes { key in
                UnsafeMutableRawBufferPointer(rebasing: keys[((location + 1) * 4)...])
                    .copyMemory(from: key)
            }
        }
        singles.insert(place, hash: hash)
        return place
    }

    private mutating func removePlace(_ place: Int32) {
        let location = places[Int(place)].location
        places[Int(place)].firstMember = Self.none
        if location < 0 {
            tree.remove(at: ~location)
            vacant[0, default: []].append(place)
        } else {
            let hash = withKey(at: location) { Self.hash($0) }
            singles.remove(place, hash: hash)
            vacant[Self.words(keyCount: Int(keys[location])), default: []].append(place)
        }
        if singles.isEmpty, tree.isEmpty { releaseMemory() }
    }

    /// Frees the tables of an empty group, in which no number and no place is in use.
    private mutating func releaseMemory() {
        links = []
        places = []
        vacant = [:]
        keys = []
    }

    // MARK: single keys

    private func place(ofKey key: Bytes, hash: UInt32) -> Int32? {
        singles.first(hash: hash) { place in
            withKey(at: places[Int(place)].location) { known in
                key.withUnsafeBytes { $0.count == known.count && KeyOrder.compare($0, known) == 0 }
            }
        }
    }

    private func withKey<Result>(
        at location: Int32, _ body: (UnsafeRawBufferPointer) -> Result
    ) -> Result {
        keys.withUnsafeBytes { keys in
            let start = (Int(location) + 1) * 4
            let count = Int(keys.load(fromByteOffset: start - 4, as: UInt32.self))
            return body(UnsafeRawBufferPointer(rebasing: keys[start..<(start + count)]))
        }
    }

    private static func words(keyCount: Int) -> Int { 1 + (keyCount + 3) / 4 }

    private static func hash(_ key: Bytes) -> UInt32 { key.withUnsafeBytes { hash($0) } }

    /// Hashes a key with a random seed. Clients choose the keys, and must not be able to cause
    /// collisions.
    private static func hash(_ key: UnsafeRawBufferPointer) -> UInt32 {
        var hasher = Hasher()
        hasher.combine(bytes: key)
        return UInt32(truncatingIfNeeded: hasher.finalize())
    }
}
