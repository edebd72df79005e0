//  Errors of the lessor.

/// Why a lease request failed. Nothing was changed.
package enum LeaseError: Error, Sendable, Hashable, CustomStringConvertible {
    case notFound
    case exists
    case ttlTooLarge
    /// The database contains data that no etcd release writes; the text says what and where.
    case corrupt(String)

    package var description: String {
        switch self {
        case .notFound: "requested lease not found"
        case .exists: "lease already exists"
        case .ttlTooLarge: "too large lease TTL"
        case .corrupt(let reason): "the database is corrupted: \(reason)"
        }
    }
}
