//  A committed state as a file image, for other members and backups.

import Bolt

/// One committed state of the database, which can be read as a database file (an image) on any
/// thread. Its pages are not reused until this object is released.
package final class BackendSnapshot: Sendable {
    private let snapshot: ReadTransaction
    private let image: VerifiedImage

    init(_ snapshot: ReadTransaction) {
        self.snapshot = snapshot
        image = VerifiedImage(snapshot)
    }

    package var imageBytes: Int { snapshot.imageBytes }

    /// Fills `target` with the image from `offset` on. Returns the number of bytes, which is less
    /// than the size of `target` only at the end of the image. It reads by system calls and not
    /// through the memory mapping, so that a large image does not use more memory.
    ///
    /// - Throws: if a page is corrupted. The error then also appears in `BackendViews.corruption`.
    package func readImage(at offset: Int, into target: UnsafeMutableRawBufferPointer)
        throws(BackendError) -> Int
    {
        try withDatabaseErrors { () throws(BoltError) in
            try image.read(at: offset, into: target)
        }
    }

    /// Returns the errors in the pages of this state; empty if it is consistent. Reads all pages.
    package func check() -> [String] {
        let problems = snapshot.check()
        // `check` does not set `BackendViews.corruption`, but `verify` does.
        if !problems.isEmpty { try? verify() }
        return problems
    }

    /// Throws if a page does not match its checksum. A state that etcd has written has no
    /// checksums, and so passes.
    package func verify() throws(BackendError) {
        try withDatabaseErrors { () throws(BoltError) in try image.verify() }
    }
}
