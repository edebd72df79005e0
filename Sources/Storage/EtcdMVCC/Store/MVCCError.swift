//  Errors of the store.

/// The reason why a request to the store failed. The request has written nothing, with two
/// exceptions: `responseTooLarge`, and `corrupt`, after which the member must stop.
package enum MVCCError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The requested revision is below the compact revision.
    case compacted
    case futureRevision
    case leaseNotFound
    /// `ignore_value` or `ignore_lease` for a key that does not exist.
    case keyNotFound
    /// The response would exceed its size limit. If the request was a write, it has still been
    /// applied.
    case responseTooLarge(bytesMax: Int)
    /// The database is being replaced by a received snapshot; retry the request.
    case unavailable
    /// The database contains data that no etcd release writes; the text says what and where.
    case corrupt(String)

    package var description: String {
        switch self {
        case .compacted: "required revision has been compacted"
        case .futureRevision: "required revision is a future revision"
        case .leaseNotFound: "requested lease not found"
        case .keyNotFound: "key not found"
        case .responseTooLarge(let bytesMax): "the response is longer than \(bytesMax) bytes"
        case .unavailable: "the database is being replaced"
        case .corrupt(let reason): "the database is corrupted: \(reason)"
        }
    }
}
