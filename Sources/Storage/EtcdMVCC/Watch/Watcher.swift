//  The hub's state of one watcher and of one stream.

import RuntimeCore

/// One watcher. The hub identifies it by its number in the hub's table.
struct Watcher {
    struct Options: OptionSet {
        let rawValue: UInt8
        static let noPut = Options(rawValue: 1)
        static let noDelete = Options(rawValue: 2)
        static let previous = Options(rawValue: 4)
        /// The options that determine the content of its responses.
        static let content: Options = [.noPut, .noDelete, .previous]
        static let progress = Options(rawValue: 8)
        static let fragments = Options(rawValue: 16)

        func wants(_ event: StoreEvent) -> Bool {
            !contains(event.isDelete ? .noDelete : .noPut)
        }
    }

    enum Pace {
        /// The watcher receives events as they happen, except those below the revision `next`.
        case synced
        /// The watcher is behind, and waits in the hub's queue to get the events from `next` on.
        case queued
        /// The watcher's outbox or the memory budget was full. When that has room again, it gets
        /// the events from `next` on.
        case stalled
    }

    let id: Int64
    /// The next revision that the watcher needs. All earlier events were delivered or do not
    /// concern it. While the watcher is synced this is not updated, and is only a lower bound.
    var next: Int64
    /// The number of its stream in the hub's table; -1 if the watcher has been removed.
    let stream: Int32
    /// Distinguishes watchers that had the same number in the table one after the other.
    let generation: UInt32
    let options: Options
    var pace = Pace.synced
    /// Whether no event has been sent since the last progress notification was due.
    var isQuiet = true

    var isRemoved: Bool { stream < 0 }

    /// Returns about how much memory a watcher of `range` takes. Its stream may keep a second copy
    /// of the keys, to check permissions.
    static func memoryBytes(of range: KeyRange) -> Int {
        let endBytes = if case .before(let end) = range.end { end.count + 64 } else { 0 }
        return 96 + 2 * (range.start.count + endBytes)
    }
}

/// Refers to a watcher that may have been removed in the meantime.
struct WatcherReference {
    let number: Int32
    let generation: UInt32
}

/// The hub's state of one client's watch stream, which can have many watchers.
struct WatcherStream {
    let outbox: WatchOutbox
    /// The numbers of the stream's watchers in the hub's table, found by the hash of the watch ID.
    var watchers = NumberTable()
    /// The watch ID at which the search for an unused ID continues. It only grows, so the server
    /// never assigns an ID twice.
    var nextID: Int64 = 0
    /// The number of the stream's watchers that are not synced.
    var slowCount = 0
    /// The highest start revision that any watcher of the stream has had.
    var latestStart: Int64 = 0
    var stalled: [WatcherReference] = []
    var isDirty = false
    /// Whether the stream is closed, and its watchers are being removed.
    var isClosed = false
    /// Whether the hub has a timer for this stream's progress notifications.
    var hasTimer = false
    var progressNanoseconds: UInt64 = 0

    init(outbox: WatchOutbox) { self.outbox = outbox }
}

/// Subscripts by `Int32` for the hub's tables of watchers and streams, which use such numbers to
/// save memory.
extension Array {
    subscript(_ number: Int32) -> Element {
        get { self[Int(number)] }
        _modify { yield &self[Int(number)] }
    }
}
