//  A change of a key, as the response of an operation and the event for watchers.

package import RuntimeCore

/// A file or directory as it appears in responses. Protocol/http-v2.md 3 describes its JSON.
///
/// Keys and values are bytes, not text: keys that differ only in Unicode normalization are
/// different.
package struct V2NodeView: Sendable, Hashable {
    /// The full path in the store, such as `/1/message`; the HTTP handler removes the first
    /// component.
    package var key: Bytes
    /// The value of a file. It is `nil` for a directory, and for the node of a delete event.
    package var value: Bytes?
    package var isDirectory: Bool
    package var expiration: WallTime?
    /// The remaining seconds at the time of the event, rounded up; 0 if the node does not expire.
    package var ttl: Int64
    /// The visible children of a listed directory.
    package var nodes: [V2NodeView]
    package var modifiedIndex: UInt64
    package var createdIndex: UInt64

    package init(
        key: Bytes, value: Bytes? = nil, isDirectory: Bool = false, expiration: WallTime? = nil,
        ttl: Int64 = 0, nodes: [V2NodeView] = [], modifiedIndex: UInt64, createdIndex: UInt64
    ) {
        self.key = key
        self.value = value
        self.isDirectory = isDirectory
        self.expiration = expiration
        self.ttl = ttl
        self.nodes = nodes
        self.modifiedIndex = modifiedIndex
        self.createdIndex = createdIndex
    }
}

/// The result of an operation on the v2 store, which watchers also receive if it is a change.
package struct V2Event: Sendable, Hashable {
    package enum Action: String, Sendable {
        case get, set, create, update, delete, expire
        case compareAndSwap, compareAndDelete
    }

    package var action: Action
    package var node: V2NodeView
    package var previous: V2NodeView?
    /// The store index after the operation, for the X-Etcd-Index header.
    package var storeIndex: UInt64
    /// Whether the event only refreshes a TTL. Such an event increases the store index and is part
    /// of the history, but watchers do not receive it.
    package var isRefresh: Bool
    /// Whether the JSON keeps the bytes that are not UTF-8, for `export`. etcd replaces them.
    package var isExact = false

    package init(
        action: Action, node: V2NodeView, previous: V2NodeView? = nil, storeIndex: UInt64,
        isRefresh: Bool = false
    ) {
        self.action = action
        self.node = node
        self.previous = previous
        self.storeIndex = storeIndex
        self.isRefresh = isRefresh
    }

    /// True if the operation created the node: the HTTP status is then 201.
    package var isCreation: Bool { action == .create || (action == .set && previous == nil) }
}
