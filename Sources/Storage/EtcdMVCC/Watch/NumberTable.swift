//  A hash table of numbers whose keys are stored elsewhere.

/// A hash table that stores only numbers, such as array indexes, and the hashes of their keys. The
/// caller stores and compares the keys. The table takes 10 to 15 bytes for each number, and can
/// grow without access to the keys.
///
/// It uses open addressing with linear probing. The positions of the numbers depend only on their
/// hashes and on the order of the calls.
struct NumberTable {
    private struct Slot {
        var hash: UInt32 = 0
        var number = vacant
    }

    private static let vacant: Int32 = -1

    private var slots: [Slot] = []
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    /// All numbers.
    var numbers: [Int32] { slots.lazy.map(\.number).filter { $0 != Self.vacant } }

    /// Returns the first number with this hash for which `matches` returns true.
    func first(hash: UInt32, where matches: (Int32) -> Bool) -> Int32? {
        if slots.isEmpty { return nil }
        var position = home(of: hash)
        while slots[position].number != Self.vacant {
            if slots[position].hash == hash, matches(slots[position].number) {
                return slots[position].number
            }
            position = next(position)
        }
        return nil
    }

    /// Adds a number, which must not be negative and must not be in the table yet.
    mutating func insert(_ number: Int32, hash: UInt32) {
        if (count + 1) * 10 > slots.count * 8 { resize(to: slots.count * 3 / 2 + 2) }
        place(Slot(hash: hash, number: number))
        count += 1
    }

    /// Removes a number, which must be in the table with this hash.
    mutating func remove(_ number: Int32, hash: UInt32) {
        var hole = home(of: hash)
        while slots[hole].number != number {
            precondition(slots[hole].number != Self.vacant, "a number that is not in the table")
            hole = next(hole)
        }
        // A search ends at a vacant slot. So move each later number into the hole if its search
        // passes through the hole.
        var position = next(hole)
        while slots[position].number != Self.vacant {
            let distance = steps(from: home(of: slots[position].hash), to: position)
            if distance >= steps(from: hole, to: position) {
                slots[hole] = slots[position]
                hole = position
            }
            position = next(position)
        }
        slots[hole] = Slot()
        count -= 1
        if slots.count > 8, count * 4 < slots.count { resize(to: slots.count / 2) }
    }

    private mutating func resize(to capacity: Int) {
        let former = slots
        slots = [Slot](repeating: Slot(), count: capacity)
        for slot in former where slot.number != Self.vacant { place(slot) }
    }

    private mutating func place(_ slot: Slot) {
        var position = home(of: slot.hash)
        while slots[position].number != Self.vacant { position = next(position) }
        slots[position] = slot
    }

    /// Returns the slot at which the search for a hash begins. Slots are in the order of the
    /// hashes, so that `resize` reads and writes memory in sequence.
    private func home(of hash: UInt32) -> Int {
        Int((UInt64(hash) &* UInt64(slots.count)) >> 32)
    }

    private func next(_ position: Int) -> Int {
        position + 1 == slots.count ? 0 : position + 1
    }

    private func steps(from start: Int, to end: Int) -> Int {
        end >= start ? end - start : end - start + slots.count
    }
}
