//  A committed state as a file image, for other members and backups.

import Bolt

/// One committed state. Can be read on any thread; its pages are not reused until it is released.
package final class BackendSnapshot: Sendable {
    private let snapshot: ReadTransaction
    private let image: VerifiedImage

    init(_ snapshot: ReadTransaction) {
        self.snapshot = snapshot
        image = VerifiedImage(snapshot)
    }

    package var imageBytes: Int { snapshot.imageBytes }

    /// Fills `target` with the image from `offset` on and returns the number of bytes, which is
    /// smaller only at the end. Uses system calls, so that memory use does not depend on the image.
    ///
    /// - Throws: if a page is corrupt. The error then also appears in `BackendViews.corruption`.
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
        // Only this sets `BackendViews.corruption`.
        if !problems.isEmpty { try? verify() }
        return problems
    }

    /// Throws if a page does not match its checksum. A state that etcd has written has none.
    package func verify() throws(BackendError) {
        try withDatabaseErrors { () throws(BoltError) in try image.verify() }
    }
}
