//  The one spelling of lease IDs.

package enum LeaseText {
    /// Returns 16 hexadecimal digits, as `etcdctl` prints them.
    package static func text(_ id: Int64) -> String {
        String(UInt64(bitPattern: id), radix: 16, width: 16)
    }
}
