//  What a member that runs etcd tells about its state at `/metrics`.

package import Raft

/// The applied index and the revisions of a member. They are not read atomically.
package struct PeerRevisions: Sendable, Hashable {
    package var applied: LogIndex
    /// The revision of the keys; `nil` in early releases of etcd 3.3.
    package var keys: Int64?
    /// The auth revision; `nil` before etcd 3.3.21 and 3.4.8.
    package var auth: UInt64?

    package init(applied: LogIndex, keys: Int64?, auth: UInt64?) {
        self.applied = applied
        self.keys = keys
        self.auth = auth
    }
}
