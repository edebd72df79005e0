//  Who has last renewed each lease, and each v2 key with a TTL.

package import RuntimeCore

/// Something that lives only while a client renews it.
package enum Renewable: Hashable, Sendable {
    case lease(Int64)
    case v2Key(Bytes)
}

/// The last renewals that one event loop has received, in a bounded memory.
struct RenewalTable {
    struct Entry {
        var client: ClientAccount
        let time: Int
        let isGrant: Bool
    }

    /// A longer v2 key is not recorded, because it would displace many others.
    static let keyBytesMax = 2_048
    /// A slot of a table that is growing, and a part of a closed connection's account.
    private static let entryBytes = 192 + ClientAccount.memoryBytes / retiredDivisor
    /// Up to this fraction of the entries may retain the account of a closed connection.
    private static let retiredDivisor = 16
    private static let firstSweepBytes = 64 << 10

    private(set) var entries: [Renewable: Entry] = [:]
    private let bytesMax: Int
    private let exists: @Sendable (Renewable) -> Bool
    private(set) var bytes = 0
    private var sweepBytes: Int
    private var retiredCount = 0
    /// When a renewal was last dropped for lack of memory.
    private(set) var forgottenAt: Int?

    init(bytesMax: Int, exists: @escaping @Sendable (Renewable) -> Bool) {
        self.bytesMax = bytesMax
        self.exists = exists
        sweepBytes = min(bytesMax, Self.firstSweepBytes)
    }

    private static func bytes(of subject: Renewable) -> Int {
        guard case .v2Key(let key) = subject else { return entryBytes }
        return entryBytes + MemoryShares.allocatedBytes(for: 32 + key.count)
    }

    mutating func set(_ entry: Entry, for subject: Renewable) {
        guard entries.updateValue(entry, forKey: subject) == nil else { return }
        bytes += Self.bytes(of: subject)
        guard bytes > sweepBytes else { return }
        keep { [exists] subject, _ in exists(subject) }
        if bytes > bytesMax / 4 * 3 {
            forgottenAt = entry.time
            for (subject, _) in entries.sorted(by: { $0.value.time < $1.value.time }) {
                if bytes <= bytesMax / 4 * 3 { break }
                entries[subject] = nil
                bytes -= Self.bytes(of: subject)
            }
        }
        sweepBytes = min(bytesMax, max(Self.firstSweepBytes, 2 * bytes))
    }

    /// Call it when a connection that has renewed something closes.
    mutating func noteRetired() {
        retiredCount += 1
        if retiredCount > 16 + entries.count / Self.retiredDivisor { keep { _, _ in true } }
    }

    /// Removes entries, and lets the others release the accounts of closed connections.
    mutating func keep(_ isKept: (Renewable, ClientAccount) -> Bool) {
        retiredCount = 0
        var removed: [Renewable] = []
        var index = entries.startIndex
        while index != entries.endIndex {
            let client = entries.values[index].client.current
            entries.values[index].client = client
            if !isKept(entries.keys[index], client) { removed.append(entries.keys[index]) }
            entries.formIndex(after: &index)
        }
        for subject in removed {
            entries[subject] = nil
            bytes -= Self.bytes(of: subject)
        }
    }
}
