//  What the standard library of Swift 6.2 lacks. scripts/cross.sh builds with Debian's Swift, so
//  this file can be deleted when Debian has Swift 6.3.

#if compiler(<6.3)
    extension [UInt8] {
        /// Appends the bytes that `write` puts into an empty span with room for `capacity` bytes.
        package mutating func append(
            addingCapacity capacity: Int, initializingWith write: (inout OutputSpan<UInt8>) -> Void
        ) {
            let start = count
            append(contentsOf: repeatElement(0, count: capacity))
            let written = withUnsafeMutableBufferPointer { bytes in
                let added = UnsafeMutableBufferPointer(rebasing: bytes[start...])
                var span = OutputSpan(buffer: added, initializedCount: 0)
                write(&span)
                return span.finalize(for: added)
            }
            removeLast(capacity - written)
        }
    }
#endif
