//  The store's interface to the leases.

package import RuntimeCore

/// Knows which leases exist and which keys are attached to them. Called on the apply thread while a
/// write is applied, in the order of the changes; `EtcdReplica` adapts the lessor to it.
package protocol LeaseAttachments: AnyObject {
    func contains(_ lease: Int64) -> Bool
    func attach(_ key: Bytes, to lease: Int64)
    func detach(_ key: Bytes, from lease: Int64)
}

/// A key that was attached to a lease when the store was opened.
package struct LeaseAttachment: Sendable, Hashable {
    package let key: Bytes
    package let lease: Int64
}
