//  The sender's access to the database of a snapshot.

/// An immutable image of a database file. Read on background threads, one call at a time; released
/// when its transfer has ended, successfully or not.
package protocol DatabaseImage: Sendable {
    /// The size of the image. It must not change, because the receiver is told it before the first
    /// byte.
    var imageBytes: Int { get }
    /// Fills `buffer` from `offset` on and returns the number of bytes. It may return fewer than
    /// requested, but 0 only at the end.
    func readImage(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws -> Int
}
