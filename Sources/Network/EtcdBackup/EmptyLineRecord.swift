//  Tells the successor of a cluster that this cluster has never had data.

package import EtcdBackupPolicy

/// Keeps the file `StoreListing.emptyName` in the store for as long as no client has written to a
/// new cluster. Use it from one task only.
package struct EmptyLineRecord: Sendable {
    private let store: any BackupStore
    /// The line whose file may exist.
    private var line: String?
    private var hasLooked: Bool = false

    package init(store: any BackupStore) { self.store = store }

    /// Whether the store has no file that `update` may have to revoke.
    package var isSettled: Bool { hasLooked && line == nil }

    /// Writes or revokes the file. Call it before the member's first backup, and then often, also
    /// after an error, until `isSettled`. It sends no request while nothing changes.
    package mutating func update(_ lineage: BackupLineage) async throws(BackupError) {
        if !hasLooked {
            let files = try await store.files()
            let name = StoreListing.emptyName(of: lineage.line)
            // A line with backups may have had data that this member has not seen.
            let isNew = !files.contains { BackupName($0.name)?.line == lineage.line }
            let writes = lineage.isEmpty && lineage.beganEmpty && isNew
            if writes || files.contains(where: { $0.name == name }) { line = lineage.line }
            hasLooked = true
            if writes { try await store.write(name, text: "This line has never had data.\n") }
        }
        guard let line, !lineage.isEmpty else { return }
        do {
            try await store.remove(StoreListing.emptyName(of: line))
        } catch {
            try await store.write(StoreListing.usedName(of: line), text: "This line has data.\n")
        }
        self.line = nil
    }
}
