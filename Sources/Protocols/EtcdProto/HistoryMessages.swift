//  The messages of the History service, which etcd does not have (MVCCAndWatch.md).

import RuntimeCore

/// A revision with a time at which it was the newest one.
package struct RevisionTime: ProtobufMessage {
    package static let messageName = "etcdswift.RevisionTime"

    package var revision: Int64 = 0
    /// Milliseconds since 1970; 0 if it is not known.
    package var time: Int64 = 0
    /// Who has made the revision; `nil` if that is not known, or hidden from the caller.
    package var author: Author?

    package init() {}

    package init(revision: Int64, time: Int64) {
        self.revision = revision
        self.time = time
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "revision", &revision)
        visitor.field(2, "time", &time)
        visitor.field(3, "author", &author)
    }

    /// The time in the format of RFC 3339; `nil` if it is not known.
    package var timeText: String? {
        guard time > 0 else { return nil }
        return CivilDate(unixSeconds: Int(time / 1_000), nanosecond: Int(time % 1_000) * 1_000_000)
            .text(decimals: 3)
    }

    /// The revision and its time for messages, such as `revision 5 (2026-12-22T07:00:00.000Z)`.
    package var text: String { "revision \(revision)" + (timeText.map { " (\($0))" } ?? "") }
}

/// The request and the response of the call `Times`. Each entry of the request has either a
/// revision or a time, and the member fills in the other. A time of 0 or less is relative to the
/// member's current time.
package struct RevisionTimes: ProtobufMessage {
    package static let messageName = "etcdswift.RevisionTimes"
    package static let entriesMax = 1_000

    package var entries: [RevisionTime] = []
    /// The member's lineage ID as text; set in the response to a request without entries.
    package var history = ""

    package init() {}

    package init(entries: [RevisionTime]) { self.entries = entries }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "entries", &entries)
        visitor.field(2, "history", &history)
    }
}
