//  Finds the key prefixes that occupy the most space in the database.

import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// The size of all keys and values below a prefix.
struct PrefixSize: Sendable, Hashable {
    let prefix: Bytes
    let bytes: Int

    /// Returns the prefix under which a key is counted, one level below `base`.
    static func prefix(of key: Bytes, below base: Bytes = .empty) -> Bytes {
        key.withUnsafeBytes {
            Bytes(Array($0.prefix(RangeEnd.prefixLength(in: $0, after: base.count))))
        }
    }

    /// Returns the sizes of the top-level prefixes, the largest first. If one prefix occupies more
    /// than half of the space, the prefixes one level below it take its place in the result.
    ///
    /// - Parameter below: returns the sizes below a prefix, and whether that list is complete.
    static func largest(
        _ below: (Bytes) async throws -> ([PrefixSize], isComplete: Bool)
    ) async rethrows -> [PrefixSize] {
        func sorted(_ sizes: [PrefixSize]) -> [PrefixSize] {
            sizes.sorted { ($1.bytes, $0.prefix) < ($0.bytes, $1.prefix) }
        }
        let all = sorted(try await below(.empty).0)
        guard let first = all.first, first.prefix.array.last == UInt8(ascii: "/"),
            2 * first.bytes > all.reduce(0, { $0 + $1.bytes })
        else { return all }
        let (inner, isComplete) = try await below(first.prefix)
        return isComplete ? sorted(inner + all.dropFirst()) : all
    }

    /// Formats the largest prefixes for a message.
    static func text(_ sizes: [PrefixSize]) -> String {
        sizes.prefix(3).map { "\($0.prefix.shellText) \(SizeText.text($0.bytes))" }
            .joined(separator: ", ")
    }
}

/// Estimates the sizes of prefixes over the API: the number of keys below each, times the average
/// size of the first few.
///
/// The number of requests and their time are limited, because a member visits its whole index for
/// some of them.
struct PrefixSample {
    static let prefixesMax = 128
    private static let valuesPerPrefix: Int64 = 4
    private static let bytesMax = 16 << 20
    private static let time = Duration.seconds(1)

    let range: (RangeRequest) async throws -> RangeResponse

    /// Returns the estimated sizes of the prefixes one level below `base`. `isComplete` is false if
    /// a limit of count, bytes or time ended the search early.
    func sizes(below base: Bytes) async throws -> ([PrefixSize], isComplete: Bool) {
        let start = ContinuousClock.now
        let last = base.isEmpty ? RangeEnd.unbounded : RangeEnd.of(prefix: base)
        var found: [PrefixSize] = []
        var received = 0
        var next: Bytes = base.isEmpty ? [0] : base
        while found.count < Self.prefixesMax, received < Self.bytesMax,
            start.duration(to: .now) < Self.time
        {
            let first = RangeRequest(
                key: next, rangeEnd: last, limit: 1, serializable: true, keysOnly: true)
            guard let key = try await range(first).kvs.first?.key else { return (found, true) }
            let prefix = PrefixSize.prefix(of: key, below: base)
            next = RangeEnd.of(prefix: prefix)
            let response = try await range(
                RangeRequest(
                    key: prefix, rangeEnd: next, limit: Self.valuesPerPrefix, serializable: true))
            let bytes = response.kvs.reduce(0) { $0 + $1.key.count + $1.value.count }
            received += bytes
            found.append(
                PrefixSize(
                    prefix: prefix,
                    bytes: bytes * Int(response.count) / max(1, response.kvs.count)))
            if next == last { return (found, true) }
        }
        return (found, false)
    }
}
