//  The connections to a cluster, which all calls of one event loop share.

package import EtcdHTTPClient
package import EtcdNet
package import EtcdProto
package import EtcdTLS
package import NIOCore
package import NIOHTTP1
package import RuntimeCore

/// The deadline, credentials and header fields of one call.
package struct CallOptions: Sendable {
    /// The deadline of the whole call, including all waiting and retries; `nil` for none.
    package var deadline: NIODeadline?
    /// Whether the call fails, instead of waiting, while no endpoint has a leader.
    package var requiresLeader: Bool
    /// The token of another client, on whose behalf the call is made; `nil` for the client's own.
    package var token: String?
    /// Additional header fields of the request.
    package var metadata: HTTPHeaders
    /// The account of the client on whose behalf the call is made.
    package var client: ClientMemory?

    package init(
        deadline: NIODeadline? = nil, requiresLeader: Bool = false, token: String? = nil,
        metadata: HTTPHeaders = [:]
    ) {
        self.deadline = deadline
        self.requiresLeader = requiresLeader
        self.token = token
        self.metadata = metadata
    }
}

/// The connections of one event loop to a cluster. It connects when the first call is made. Use on
/// that loop only; `Client` offers the same calls to async tasks.
package final class ClusterChannel {
    let settings: ClientSettings
    let loop: any EventLoop
    let balancer: Balancer
    let login: ChannelLogin
    private(set) var isClosed = false

    /// - Parameter tls: created from `settings`; may be shared with other channels.
    package init(_ settings: ClientSettings, tls: TLSContext, loop: any EventLoop) {
        self.settings = settings
        self.loop = loop
        balancer = Balancer(settings, tls: tls, loop: loop)
        login = ChannelLogin(settings)
    }

    /// Whether calls wait for a member to come back when none can be connected, instead of failing
    /// at once.
    var waitsForMembers: Bool { settings.outageTimeout != .zero }

    /// Begins a call. The receiver is not called before this function returns.
    ///
    /// - Parameter request: the only request or, for a duplex method, the first one.
    @discardableResult
    package func begin(
        _ method: RemoteMethod, _ request: any ProtobufMessage,
        options: CallOptions = CallOptions(), receiver: any GRPCClientCallDelegate
    ) -> ClusterCall {
        ClusterCall(method, request, options: options, channel: self, receiver: receiver)
    }

    /// Replaces the endpoints, which must not be empty.
    package func use(_ endpoints: [String]) {
        if !isClosed { balancer.use(endpoints) }
    }

    /// Ends the connections. Open and further calls fail with `GRPCStatus.canceled`.
    package func close() {
        isClosed = true
        balancer.close()
    }
}

extension HTTPHeaders {
    /// The header field that makes a member without a leader reject a call, without executing it.
    static let requiringLeader: HTTPHeaders = ["hasleader": "true"]
}

extension GRPCStatus {
    /// Converts any error to a status. An error that is not a `GRPCStatus` gets the code `unknown`.
    package init(_ error: any Error) {
        self = error as? GRPCStatus ?? GRPCStatus(.unknown, "\(error)")
    }

    /// Whether this status ends a stream because its member or its connection was lost, so that the
    /// stream can continue on another member.
    package var isLoss: Bool { [.ok, .canceled, .unavailable, .internal].contains(code) }

    /// The two statuses with which a member ends a stream whose credentials or permission were
    /// revoked.
    package static let loginRevoked = GRPCStatus(.unavailable, ChannelLogin.invalidToken)
    package static let permissionRevoked = GRPCStatus(.unavailable, ChannelLogin.permissionDenied)

    /// Whether a member has ended a stream because its credentials or a permission were revoked.
    /// The client must authenticate again; trying another member would not help.
    package var isRevocation: Bool { self == .loginRevoked || self == .permissionRevoked }

    /// Why a member has refused a call that other members serve, without executing it; `nil` for
    /// any other status. The code of a learner's refusal differs between releases.
    var refusal: String? {
        switch message {
        case "etcdserver: rpc not supported for learner": "the member is a learner"
        case "etcdserver: the data of this member differs from the majority; use another member"
        where code == .unavailable:
            "the data of the member differs from the majority"
        default: nil
        }
    }
}
