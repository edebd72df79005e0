//  The parts of watch responses that members and proxies share.

package import RuntimeCore

/// The events of one watch response, already encoded as field 11 of `WatchResponse`. Each encoded
/// event is called a frame.
///
/// The object is immutable, so all watchers that receive the same events of a write share it, and
/// different responses can share single frames. A response consists of its other fields, followed
/// by the frames in order; it may be fragmented between any two frames.
package final class EncodedEvents: Sendable {
    private let first: Bytes
    /// The frames after the first. They are kept separately, so that the usual single event needs
    /// no array.
    private let others: [Bytes]
    /// Total size of all frames.
    package let byteCount: Int

    package init(_ frame: Bytes) {
        first = frame
        others = []
        byteCount = frame.count
    }

    /// Creates the list from encoded events. `frames` must not be empty.
    package init(_ frames: [Bytes]) {
        precondition(!frames.isEmpty)
        first = frames[0]
        others = Array(frames.dropFirst())
        byteCount = frames.reduce(0) { $0 + $1.count }
    }

    package var count: Int { others.count + 1 }

    /// One event with its tag and length.
    package subscript(position: Int) -> Bytes { position == 0 ? first : others[position - 1] }

    package func append(_ range: Range<Int>, to output: inout [UInt8]) {
        for position in range { output.append(contentsOf: self[position]) }
    }

    /// Divides the events into fragments of less than `bytes`; a larger event is a fragment of its
    /// own.
    package func fragments(below bytes: Int) -> [Range<Int>] {
        if byteCount < bytes { return [0..<count] }
        var fragments: [Range<Int>] = []
        var start = 0
        var size = 0
        for position in 0..<count {
            let next = self[position].count
            if position > start, size + next >= bytes {
                fragments.append(start..<position)
                start = position
                size = 0
            }
            size += next
        }
        fragments.append(start..<count)
        return fragments
    }
}

/// Why a watcher could not be created, with the same text as etcd.
package enum WatchCancelReason {
    package static let emptyRange = "mvcc: watcher range is empty"
    package static let duplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
    package static let compacted = "etcdserver: mvcc: required revision has been compacted"
}
