//  The keys of clients, for reports. These reads are not counted in the statistics.

package import RuntimeCore

extension V2Image {
    /// The directory of the clients' keys, whose path is not part of theirs.
    private var clientKeys: V2Node? { root.child(V2Name(Bytes("1"))) }

    package func hasTTL(clientKey key: Bytes) -> Bool {
        var node = clientKeys
        var components = V2Path(key).components
        while let name = components.next() { node = node?.child(name) }
        return node?.expiration != nil
    }

    /// Passes the key and the value of each file to `body`, one directory after the other.
    package func forEachClientFile(_ body: (Bytes, Bytes) -> Void) {
        guard let top = clientKeys else { return }
        var rest = [top.items[...]]
        while !rest.isEmpty {
            guard let node = rest[rest.count - 1].popFirst() else {
                rest.removeLast()
                continue
            }
            if node.kind == .file {
                body(node.path.dropFirst(top.path.count), node.value)
            } else {
                rest.append(node.items[...])
            }
        }
    }
}
