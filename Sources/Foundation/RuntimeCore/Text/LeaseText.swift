//  The one spelling of lease IDs.

package enum LeaseText {
    /// Returns 16 hexadecimal digits, or a minus sign and at least 15, as `etcdctl` prints them.
    package static func text(_ id: Int64) -> String {
        (id < 0 ? "-" : "") + String(id.magnitude, radix: 16, width: id < 0 ? 15 : 16)
    }
}
