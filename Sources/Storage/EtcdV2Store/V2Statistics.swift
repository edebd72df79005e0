//  Counters of the store's operations (`/v2/stats/store`), which are saved with the store.

import JSON
import RuntimeCore

/// Counts since the store was created, across restarts.
package struct V2Statistics: Sendable, Hashable {
    package internal(set) var getsSuccess: UInt64 = 0
    package internal(set) var getsFail: UInt64 = 0
    package internal(set) var setsSuccess: UInt64 = 0
    package internal(set) var setsFail: UInt64 = 0
    package internal(set) var deleteSuccess: UInt64 = 0
    package internal(set) var deleteFail: UInt64 = 0
    package internal(set) var updateSuccess: UInt64 = 0
    package internal(set) var updateFail: UInt64 = 0
    package internal(set) var createSuccess: UInt64 = 0
    package internal(set) var createFail: UInt64 = 0
    package internal(set) var compareAndSwapSuccess: UInt64 = 0
    package internal(set) var compareAndSwapFail: UInt64 = 0
    package internal(set) var compareAndDeleteSuccess: UInt64 = 0
    package internal(set) var compareAndDeleteFail: UInt64 = 0
    package internal(set) var expireCount: UInt64 = 0
    /// The number of watches at the last request of the statistics.
    package internal(set) var watchers: UInt64 = 0

    // The counters below begin at 0 with each start of the process, and are not saved.

    /// Recursive reads, which are also part of the counts of all reads.
    package internal(set) var recursiveGetsSuccess: UInt64 = 0
    package internal(set) var recursiveGetsFail: UInt64 = 0
    package internal(set) var watchRequests: UInt64 = 0

    typealias Counter = any WritableKeyPath<V2Statistics, UInt64> & Sendable

    /// The JSON names with their counters, in etcd's order.
    static let fields: [(name: StaticString, path: Counter)] = [
        ("getsSuccess", \.getsSuccess), ("getsFail", \.getsFail),
        ("setsSuccess", \.setsSuccess), ("setsFail", \.setsFail),
        ("deleteSuccess", \.deleteSuccess), ("deleteFail", \.deleteFail),
        ("updateSuccess", \.updateSuccess), ("updateFail", \.updateFail),
        ("createSuccess", \.createSuccess), ("createFail", \.createFail),
        ("compareAndSwapSuccess", \.compareAndSwapSuccess),
        ("compareAndSwapFail", \.compareAndSwapFail),
        ("compareAndDeleteSuccess", \.compareAndDeleteSuccess),
        ("compareAndDeleteFail", \.compareAndDeleteFail),
        ("expireCount", \.expireCount), ("watchers", \.watchers),
    ]

    /// The counters that are saved, in the order of `fields`.
    package var counters: [UInt64] {
        get { Self.fields.map { self[keyPath: $0.path] } }
        set {
            for (field, count) in zip(Self.fields, newValue) { self[keyPath: field.path] = count }
        }
    }

    package init() {}

    func writeJSON(into bytes: inout [UInt8]) {
        for (position, field) in Self.fields.enumerated() {
            bytes.append(position == 0 ? UInt8(ascii: "{") : UInt8(ascii: ","))
            bytes.appendName(field.name)
            bytes.appendDecimal(self[keyPath: field.path])
        }
        bytes.append(UInt8(ascii: "}"))
    }
}
