//  What a request needs, and what its caller presents: the inputs of `AccessControl.denial`.

package import EtcdAuth
package import EtcdProto
package import EtcdStateMachine
package import EtcdV2Store
package import RuntimeCore

/// What a request needs of its caller. NetworkEdge.md, "Who may do what", has the rules as a table.
package enum Requirement {
    /// A page for every client, such as `/health`.
    case nothing
    /// Any v3 user.
    case user
    /// A v3 user with the role root.
    case administrator
    /// The permissions that the apply role checks for this request.
    case request(InternalRaftRequest.Kind)
    /// The same for a read, without the allocation of a `Kind`.
    case range(RangeRequest)
    /// The permission to watch a range of v3 keys.
    case watch(key: Bytes, end: Bytes)
    /// Permissions for v3 keys that the request does not name, such as those of a lease.
    case keys((PermissionChecks) -> AuthError?)
    /// The right to all data of both APIs, as in a snapshot, or to become a user who has it.
    case database
    /// The right to see the addresses of clients, and what they do in both APIs.
    case clients
    /// The right to name a peer URL, to which the leader then sends all data.
    case peerURL
    /// The status and the findings of the console.
    case console
    /// The members, the statistics and the state of authentication in the v2 API.
    case v2Status
    /// Changes of the members, the log level and the v2 users in the v2 API.
    case v2Administrator
    /// An operation on the v2 keys. `key` is the path after `/v2/keys` with any final slash, which
    /// matters to the patterns of v2 roles.
    case v2Keys(V2Request, key: Bytes)
    /// The right to see the values or the list in a result or an event of a permitted operation.
    case v2Content(V2Event)
}

/// The credentials of a caller.
package struct CallContext: Sendable {
    /// Who a caller of the v2 API is to the v2 users.
    package enum V2Identity: Sendable {
        /// The caller has no credentials.
        case guest
        /// The credentials are not those of a v2 user.
        case stranger
        /// The caller has proved to be this user.
        case user(Bytes)
    }

    package var token: String?
    /// The name that a verified client certificate or password has proved, if there is one.
    package var commonName: String?
    package var v2: V2Identity
    /// The client's address without its port, for the stamps of its changes.
    package var host: String

    package init(
        token: String? = nil, commonName: String? = nil, v2: V2Identity = .guest, host: String = ""
    ) {
        self.host = host
        self.token = token
        self.commonName = commonName
        self.v2 = v2
    }
}
