//  The directories of a simulated disk, and its implementation of `FileSystem`.

package import RuntimeCore

extension SimulatedDisk {
    /// The working directory is the root.
    static func parent(of path: String) -> String {
        let parent = parentPath(of: path)
        return parent == "." ? "/" : parent
    }

    private func change(_ naming: Naming) {
        apply(naming, to: &entries)
        if case .rename(let source, let destination) = naming {
            // Unsynced names below a directory are renamed with it.
            for position in namings.indices {
                namings[position] = moved(namings[position], from: source, to: destination)
            }
        }
        namings.append(naming)
    }

    private func moved(_ naming: Naming, from source: String, to destination: String) -> Naming {
        func moved(_ path: String) -> String {
            path.hasPrefix(source + "/") ? destination + path.dropFirst(source.count) : path
        }
        switch naming {
        case .link(let path, let node): return .link(path: moved(path), node)
        case .unlink(let path): return .unlink(path: moved(path))
        case .rename(let old, let new): return .rename(source: moved(old), destination: moved(new))
        }
    }

    func apply(_ naming: Naming, to names: inout [String: Node]) {
        switch naming {
        case .link(let path, let node):
            names[path] = node
        case .unlink(let path):
            names[path] = nil
        case .rename(let source, let destination):
            guard let node = names.removeValue(forKey: source) else { return }
            names[destination] = node
            for path in names.keys where path.hasPrefix(source + "/") {
                names[destination + path.dropFirst(source.count)] = names.removeValue(forKey: path)
            }
        }
    }

    private func touches(_ naming: Naming, _ directory: String) -> Bool {
        switch naming {
        case .link(let path, _), .unlink(let path): SimulatedDisk.parent(of: path) == directory
        case .rename(let source, let destination):
            SimulatedDisk.parent(of: source) == directory
                || SimulatedDisk.parent(of: destination) == directory
        }
    }

    private func missing(_ path: String, _ operation: String) -> FileError {
        FileError(
            kind: .notFound, operation: operation, path: path,
            reason: "No such file or directory")
    }

    // MARK: FileSystem

    package func availableBytes(at path: String) -> Int? { max(0, capacity - usedBytes) }

    package func open(_ path: String, _ mode: FileOpenMode, permissions: UInt32) throws(FileError)
        -> any File
    {
        if mode != .read { try check(DiskOperation(kind: .open, path: path)) }
        let inode: Inode
        switch (entries[path], mode) {
        case (.file(let found)?, _):
            inode = found
            if case .replace = mode { try resize(inode, to: 0, path: path) }
        case (.directory?, _):
            throw FileError(
                kind: .isDirectory, operation: "open", path: path, reason: "Is a directory")
        case (nil, .read), (nil, .readWrite):
            throw missing(path, "open")
        case (nil, _):
            guard case .directory? = entries[SimulatedDisk.parent(of: path)] else {
                throw missing(path, "open")
            }
            inode = Inode(permissions: permissions)
            change(.link(path: path, .file(inode)))
        }
        return SimulatedFile(path: path, inode: inode, disk: self, generation: generation)
    }

    package func createDirectory(_ path: String, permissions: UInt32) throws(FileError) {
        if case .directory? = entries[path] { return }
        let parent = SimulatedDisk.parent(of: path)
        if parent != "/" { try createDirectory(parent, permissions: permissions) }
        change(.link(path: path, .directory))
    }

    package func list(_ path: String) throws(FileError) -> [String] {
        guard case .directory? = entries[path] else { throw missing(path, "readdir") }
        return entries.keys.filter { $0 != "/" && SimulatedDisk.parent(of: $0) == path }
            .map { String($0.dropFirst(path == "/" ? 1 : path.count + 1)) }.sorted()
    }

    package func rename(_ source: String, to destination: String) throws(FileError) {
        try check(DiskOperation(kind: .rename, path: source))
        guard entries[source] != nil else { throw missing(source, "rename") }
        change(.rename(source: source, destination: destination))
    }

    package func remove(_ path: String) throws(FileError) {
        guard entries[path] != nil else { throw missing(path, "unlink") }
        change(.unlink(path: path))
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        let path = path == "." ? "/" : path
        try check(DiskOperation(kind: .syncDirectory, path: path))
        guard case .directory? = entries[path] else { throw missing(path, "fsync") }
        if liesAboutSync { return }
        let touching = namings.filter { touches($0, path) }
        for naming in touching { apply(naming, to: &durableEntries) }
        namings.removeAll { touches($0, path) }
    }

    package func info(_ path: String) throws(FileError) -> FileInfo? {
        switch entries[path] {
        case nil: nil
        case .directory?: FileInfo(size: 0, isDirectory: true, permissions: 0o700)
        case .file(let inode)?:
            FileInfo(
                size: inode.current.count, isDirectory: false, permissions: inode.permissions)
        }
    }
}
