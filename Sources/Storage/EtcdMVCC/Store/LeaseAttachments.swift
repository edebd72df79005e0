//  The store's interface to the leases.

package import RuntimeCore

/// What the store needs from the leases: whether a lease exists, and a way to attach keys to it.
/// The store calls it on the apply thread while it applies a write, in the order of the changes.
/// `EtcdReplica` implements it with the lessor, which owns the leases.
package protocol LeaseAttachments: AnyObject {
    func contains(_ lease: Int64) -> Bool
    func attach(_ key: Bytes, to lease: Int64)
    func detach(_ key: Bytes, from lease: Int64)
}
