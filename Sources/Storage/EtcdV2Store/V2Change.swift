//  The one way in which the tree changes. An image of the store and the changes after it are enough
//  to rebuild the store with its history (V2Keys.md, "The copy in the database").

package import RuntimeCore

/// A successful write, without its conditions.
package struct V2Change: Sendable {
    package var action: V2Event.Action
    /// A clean path.
    package var path: Bytes
    /// Whether `set` or `create` makes a directory.
    package var isDirectory: Bool
    /// The new value of a file, unless this is a refresh.
    package var value: Bytes
    package var expiration: WallTime?
    package var isRefresh: Bool
    /// The time from which the event counts its TTLs.
    package var time: WallTime

    package init(
        _ action: V2Event.Action, _ path: Bytes, isDirectory: Bool = false, value: Bytes = .empty,
        expiration: WallTime? = nil, isRefresh: Bool = false, time: WallTime
    ) {
        self.action = action
        self.path = path
        self.isDirectory = isDirectory
        self.value = isDirectory || isRefresh ? .empty : value.compacted
        self.expiration = expiration.flatMap { $0 < V2Store.expirationMin ? nil : $0 }
        self.isRefresh = isRefresh
        self.time = time
    }

    /// The approximate memory of the change. It also stands for the work of repeating it.
    package var bytes: Int { V2Store.nodeBytes + path.count + value.count }
}

extension V2Store {
    /// Begins to record the changes, and forgets those that were recorded before.
    package func recordChanges() {
        changes = []
        changedBytes = 0
    }

    /// Returns the changes since the last call; `nil` if they are not recorded.
    package func takeChanges() -> [V2Change]? {
        guard let changes else { return nil }
        recordChanges()
        return changes
    }

    /// Repeats a recorded change. It is not counted in the statistics.
    ///
    /// - Throws: if the store cannot be the one that was changed.
    package func redo(_ change: V2Change) throws(V2Error) {
        let path = V2Path(change.path)
        let lookup = lookUp(path)
        if path.isRoot || path.bytes != change.path { throw failure(.invalidField, change.path) }
        if lookup.node == nil {
            guard change.action.makesNode else { throw absence(path, lookup) }
            try checkNew(path, lookup)
        }
        _ = perform(change, on: lookup.node)
        deleted = []
    }

    /// Changes the tree, and records the event.
    ///
    /// - Parameter old: the present node at the path of the change.
    func perform(_ change: V2Change, on old: V2Node?) -> V2Event {
        var change = change
        change.path = old?.path ?? change.path.compacted
        currentIndex += 1
        let node = result(of: change, on: old)
        root.put(node, at: change.path)
        var view =
            node?.view(now: change.time, ttlMin: 0)
            ?? V2NodeView(
                key: change.path, isDirectory: old?.isDirectory == true, modifiedIndex: 0,
                createdIndex: old?.createdIndex ?? 0)
        view.modifiedIndex = currentIndex
        let event = V2Event(
            action: change.action, node: view, previous: old?.view(now: change.time, ttlMin: 0),
            storeIndex: currentIndex, isRefresh: change.isRefresh)
        let size = (node?.eventBytes ?? view.savedBytes) + (old?.eventBytes ?? 0)
        history.append(event, savedBytes: size, bytesMax: historyBytesMax)
        if !event.isRefresh { hub.notify(event, removed: node == nil ? old : nil) }
        if node == nil, let old, !old.items.isEmpty { deleted.append(old) }
        if changes != nil {
            changes?.append(change)
            changedBytes += change.bytes
        }
        return event
    }

    /// Returns the node after the change with the current index; `nil` if it is deleted.
    private func result(of change: V2Change, on old: V2Node?) -> V2Node? {
        if change.action.deletesNode { return nil }
        var node: V2Node
        if let old, old.isDirectory || change.isRefresh && !change.isDirectory {
            node = old
        } else {
            let value = change.isDirectory ? nil : change.value
            node = V2Node(path: change.path, value: value, index: currentIndex)
        }
        node.createdIndex = change.action.makesNode ? currentIndex : old?.createdIndex ?? 0
        if !node.isDirectory { node.modifiedIndex = currentIndex }
        node.expiration = change.expiration
        return node
    }
}

extension V2Event.Action {
    /// Whether the node gets a new created index.
    fileprivate var makesNode: Bool { self == .set || self == .create }
    fileprivate var deletesNode: Bool {
        self == .delete || self == .compareAndDelete || self == .expire
    }
}
