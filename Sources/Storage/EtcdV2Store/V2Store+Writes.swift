//  Operations that change the tree. Each successful one increases the store index by one and adds
//  one event to the history.
//
//  The counters are identical to etcd's, even where it counts an error as a success: monitoring
//  compares members of both kinds (Tests: testdata/rules.txt).

package import RuntimeCore

extension V2Store {
    /// Creates or replaces the node at `path`. A replaced file gets a new created index.
    ///
    /// `refresh` keeps the value of an existing file, and notifies no watcher.
    /// - Throws: `rootIsReadOnly`; `notADirectory` if a parent is a file; `notAFile` if the node is
    ///   a directory; `keyNotFound` with `refresh` if there is no node.
    package func set(
        _ path: Bytes, isDirectory: Bool, value: Bytes, expiration: WallTime?, refresh: Bool,
        now: WallTime
    ) throws(V2Error) -> V2Event {
        do throws(V2Error) {
            let path = V2Path(path)
            let lookup = lookUp(path)
            if lookup.node == nil, refresh { throw absence(path, lookup) }
            try rejectReadOnly(path)
            if lookup.node == nil { try checkNew(path, lookup) }
            if lookup.node?.isDirectory == true { throw failure(.notAFile, path.bytes) }
            let change = V2Change(
                .set, path.bytes, isDirectory: isDirectory, value: value, expiration: expiration,
                isRefresh: refresh, time: now)
            statistics.setsSuccess += 1
            return perform(change, on: lookup.node)
        } catch {
            statistics.setsFail += 1
            throw error
        }
    }

    /// Creates a node that must not exist yet. With `unique`, it creates a child of `path` whose
    /// name is the new store index.
    ///
    /// - Throws: `rootIsReadOnly`; `notADirectory` if a parent is a file; `keyExists`.
    package func create(
        _ path: Bytes, isDirectory: Bool, value: Bytes, unique: Bool, expiration: WallTime?,
        now: WallTime
    ) throws(V2Error) -> V2Event {
        do throws(V2Error) {
            var target = V2Path(path)
            if unique { target = target.appending(nextInOrderName) }
            try rejectReadOnly(target)
            let lookup = lookUp(target)
            if lookup.node != nil { throw failure(.keyExists, target.bytes) }
            try checkNew(target, lookup)
            statistics.createSuccess += 1
            let change = V2Change(
                .create, target.bytes, isDirectory: isDirectory, value: value,
                expiration: expiration, time: now)
            return perform(change, on: nil)
        } catch {
            statistics.createFail += 1
            if error.code == .notADirectory { statistics.setsFail += 1 }
            throw error
        }
    }

    /// Sets the value and TTL of an existing file, or the TTL of an existing directory.
    ///
    /// The modified index of a directory is unchanged, although the event contains the new one.
    /// - Throws: `rootIsReadOnly`; `keyNotFound`; `notADirectory` if a parent is a file; `notAFile`
    ///   for a value on a directory.
    package func update(
        _ path: Bytes, value: Bytes, expiration: WallTime?, refresh: Bool, now: WallTime
    ) throws(V2Error) -> V2Event {
        do throws(V2Error) {
            let path = V2Path(path)
            try rejectReadOnly(path)
            let node = try existing(path)
            if node.isDirectory, !value.isEmpty { throw failure(.notAFile, path.bytes) }
            statistics.updateSuccess += 1
            let change = V2Change(
                .update, path.bytes, value: value, expiration: expiration, isRefresh: refresh,
                time: now)
            return perform(change, on: node)
        } catch {
            if error.code == .rootIsReadOnly || error.code == .notAFile {
                statistics.updateSuccess += 1
            } else {
                statistics.updateFail += 1
            }
            throw error
        }
    }

    /// Overwrites a file if its value is `previousValue` (unless empty) and its modified index is
    /// `previousIndex` (unless 0).
    ///
    /// - Throws: `rootIsReadOnly`; `keyNotFound`; `notADirectory` if a parent is a file; `notAFile`
    ///   for a directory; `compareFailed` with the difference.
    package func compareAndSwap(
        _ path: Bytes, previousValue: Bytes, previousIndex: UInt64, value: Bytes,
        expiration: WallTime?, refresh: Bool, now: WallTime
    ) throws(V2Error) -> V2Event {
        do throws(V2Error) {
            let path = V2Path(path)
            try rejectReadOnly(path)
            let node = try existing(path)
            try compare(path, node, previousValue, previousIndex)
            statistics.compareAndSwapSuccess += 1
            let change = V2Change(
                .compareAndSwap, path.bytes, value: value, expiration: expiration,
                isRefresh: refresh, time: now)
            return perform(change, on: node)
        } catch {
            if error.code == .rootIsReadOnly {
                statistics.compareAndSwapSuccess += 1
            } else {
                statistics.compareAndSwapFail += 1
            }
            throw error
        }
    }

    /// Deletes the node at `path`; `recursive` implies `isDirectory`.
    ///
    /// - Throws: `rootIsReadOnly`; `keyNotFound`; `notADirectory` if a parent is a file; `notAFile`
    ///   for a directory without `isDirectory`; `directoryNotEmpty` without `recursive`.
    package func delete(_ path: Bytes, isDirectory: Bool, recursive: Bool, now: WallTime)
        throws(V2Error) -> V2Event
    {
        do throws(V2Error) {
            let path = V2Path(path)
            try rejectReadOnly(path)
            let node = try existing(path)
            if node.isDirectory, !recursive {
                if !isDirectory { throw failure(.notAFile, path.bytes) }
                if !node.items.isEmpty { throw failure(.directoryNotEmpty, path.bytes) }
            }
            statistics.deleteSuccess += 1
            return perform(V2Change(.delete, path.bytes, time: now), on: node)
        } catch {
            if error.code == .rootIsReadOnly {
                statistics.deleteSuccess += 1
            } else {
                statistics.deleteFail += 1
            }
            throw error
        }
    }

    /// Deletes a file under the conditions of `compareAndSwap`.
    ///
    /// - Throws: `keyNotFound`; `notADirectory` if a parent is a file; `notAFile` for a directory,
    ///   including the root; `compareFailed` with the difference.
    package func compareAndDelete(
        _ path: Bytes, previousValue: Bytes, previousIndex: UInt64, now: WallTime
    ) throws(V2Error) -> V2Event {
        do throws(V2Error) {
            let path = V2Path(path)
            let node = try existing(path)
            try compare(path, node, previousValue, previousIndex)
            statistics.compareAndDeleteSuccess += 1
            return perform(V2Change(.compareAndDelete, path.bytes, time: now), on: node)
        } catch {
            if error.code == .notAFile || error.code == .compareFailed {
                statistics.compareAndDeleteSuccess += 1
            } else {
                statistics.compareAndDeleteFail += 1
            }
            throw error
        }
    }

    /// Deletes all nodes that expire at `time` or earlier, with one event each. A directory is
    /// deleted with its content.
    package func deleteExpired(upTo time: WallTime) {
        while let node = root.firstExpired(at: time) {
            statistics.expireCount += 1
            _ = perform(V2Change(.expire, node.path, time: time), on: node)
        }
    }

    // MARK: Conditions

    /// Throws if no node can be created at `path`, for which `lookup` has found none.
    func checkNew(_ path: V2Path, _ lookup: Lookup) throws(V2Error) {
        if lookup.isBelowFile { throw absence(path, lookup) }
        if path.depth > Self.depthMax {
            throw V2Error(
                .invalidField, cause: "more than \(Self.depthMax) levels", index: currentIndex)
        }
    }

    private func rejectReadOnly(_ path: V2Path) throws(V2Error) {
        if readOnlyPaths.contains(path) { throw failure(.rootIsReadOnly, Bytes("/")) }
    }

    private func compare(
        _ path: V2Path, _ node: V2Node, _ previousValue: Bytes, _ previousIndex: UInt64
    ) throws(V2Error) {
        if node.isDirectory { throw failure(.notAFile, path.bytes) }
        var differences: [Bytes] = []
        if !previousValue.isEmpty, !previousValue.hasSameContent(node.value) {
            differences.append(difference(previousValue, node.value))
        }
        if previousIndex != 0, previousIndex != node.modifiedIndex {
            differences.append(
                difference(Bytes("\(previousIndex)"), Bytes("\(node.modifiedIndex)")))
        }
        guard !differences.isEmpty else { return }
        throw failure(
            .compareFailed, Bytes(Array(differences.map(\.array).joined(separator: [0x20]))))
    }

    private func difference(_ expected: Bytes, _ actual: Bytes) -> Bytes {
        Bytes(Array("[".utf8) + expected.array + Array(" != ".utf8) + actual.array + [0x5D])
    }

    /// The name for a new in-order key: the store index of the next change with twenty digits, so
    /// that names sort in the order of creation.
    private var nextInOrderName: V2Name {
        var name: [UInt8] = []
        name.appendDecimal(currentIndex + 1, width: 20)
        return V2Name(Bytes(name))
    }
}
