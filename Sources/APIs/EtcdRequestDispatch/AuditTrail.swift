//  Audit records of v2 and v3 requests: user, client address, method, objects and result. They
//  never contain values, passwords or tokens.

package import RuntimeCore

/// A key or range of keys in a request. The end of a range has the same meaning as in etcd's API.
package struct NamedKeys: Sendable, Hashable {
    package var key: Bytes
    /// The end of the range; empty for a single key.
    package var rangeEnd: Bytes

    package init(_ key: Bytes, rangeEnd: Bytes = .empty) {
        self.key = key
        self.rangeEnd = rangeEnd
    }
}

/// The audit record of one client request.
package struct AuditRecord: Sendable {
    package enum API: String, Sendable {
        case grpc, gateway, v2, console, http
    }

    /// The error for a request that `AuditTrail.admits` has rejected.
    package static let backlogText = "etcdserver: the audit log cannot be written"

    package var api: API
    /// A gRPC path such as `/etcdserverpb.KV/Put`, or method and path of an HTTP request.
    package var method: String
    /// Whether the request can modify data.
    package var isWrite: Bool
    /// Whether the request has done nothing but extend a lease or the TTL of a v2 key.
    package var isRenewal = false
    /// The name of the user; empty if the client did not identify itself.
    package var user: String
    /// Whether `user` is only a name that the client has given, and that has not been verified.
    package var isUserClaimed = false
    /// `ip:port`, or the path of a unix socket.
    package var remoteAddress: String
    /// The common name of the client's verified certificate.
    package var commonName: String?
    /// The keys of the request; for a transaction, only those that it writes.
    package var keys: [NamedKeys]
    /// The keys that a transaction compares or reads.
    package var readKeys: [NamedKeys] = []
    /// The number of keys at the start of `readKeys` that the user may not read.
    package var deniedReadKeys = 0
    /// The other objects of the request, such as a `role` or a `lease`, each with its field name in
    /// the audit log.
    package var details: [(name: String, value: Bytes)] = []
    /// The status returned to the client: a gRPC code such as `OK` or `PermissionDenied`, or an
    /// HTTP status code.
    package var decision: String
    /// Whether authentication, permissions or a limit rejected the request.
    package var isDenied: Bool
    /// Whether `AuditTrail.admits` has accepted the request.
    package var isAdmitted = false
    /// Whether the client has neither proved its identity nor had access to data. Any client can
    /// cause any number of such records.
    package var isAnonymous = false

    package init(
        api: API, method: String, isWrite: Bool, user: String = "", remoteAddress: String,
        commonName: String? = nil, keys: [NamedKeys] = [], decision: String = "",
        isDenied: Bool = false
    ) {
        self.api = api
        self.method = method
        self.isWrite = isWrite
        self.user = user
        self.remoteAddress = remoteAddress
        self.commonName = commonName
        self.keys = keys
        self.decision = decision
        self.isDenied = isDenied
    }

    /// Adds or replaces a detail.
    package mutating func set(_ name: String, _ value: Bytes) {
        details.removeAll { $0.name == name }
        details.append((name, value))
    }

    package mutating func set(_ name: String, _ value: String) { set(name, Bytes(value)) }
}

/// Receives audit records. Called on event loops; must not block.
package protocol AuditTrail: Sendable {
    /// Returns false if the request must be rejected, because its record could not be kept.
    func admits(_ record: AuditRecord) -> Bool
    /// Called when the result of a request is known.
    func note(_ record: AuditRecord)
}
