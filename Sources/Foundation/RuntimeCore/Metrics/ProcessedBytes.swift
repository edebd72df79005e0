//  Counts the bytes of files that long operations have processed, for reports of their progress.

/// A counter of the bytes read or copied by operations that process a whole database or WAL. It
/// counts from the start of the process. Thread-safe. It is only for showing progress: no result
/// may depend on it.
package enum ProcessedBytes {
    private static let counter = Counter()

    package static var total: Int { Int(clamping: counter.total) }

    package static func add(_ count: Int) { counter.add(UInt64(count)) }
}
