//  What one client does.

package import EtcdHTTPServer
package import EtcdProto
package import NIOCore
package import RuntimeCore

package enum ClientAPI: String, Sendable {
    case grpc, gateway, v2, console
}

/// The watches of one stream, or one v2 watch. Called on its event loop.
package protocol WatchingClient: AnyObject {
    var watchCount: Int { get }
    /// The keys of a watch whose events wait for the client; `nil` if it keeps up.
    var slowWatch: UsedKeys? { get }
    /// Passes the keys of each watch to `body`, until that returns false.
    func forEachWatch(_ body: (UsedKeys) -> Bool)
}

/// The requests of one user over one open connection, or over the closed connections of a host.
/// Use it on the event loop of its ledger only.
package final class ClientAccount {
    struct Identity: Hashable {
        /// With a port while the connection is open.
        var address: String
        var user: String
        let api: ClientAPI
        let agent: String
    }

    /// Of a longer user agent, only the beginning is kept.
    static let agentBytesMax = 120
    /// The memory of an account with its texts, and with its place in a table.
    static let memoryBytes = 640
    /// The most requests of a client that only asks for its token.
    static let loginRequests: Int64 = 2

    var identity: Identity
    let isOpen: Bool
    var meter: LoadMeter
    var closedCount: Int64 = 0
    /// The token or the name from which the user was last derived.
    var credential: String?
    /// The account that has taken over when the connection closed.
    var successor: ClientAccount?
    /// Whether a renewal may refer to this account.
    var hasRenewed = false
    private var hasWatched = false
    /// Equal for the connections of one host and user agent.
    let origin: Int
    /// Whether the ledger has dropped this account of closed connections.
    var isForgotten = false
    /// The ledger lasts as long as its event loop.
    private let ledger: ClientLedger

    init(_ identity: Identity, isOpen: Bool, in ledger: ClientLedger, now: Int) {
        self.identity = identity
        self.isOpen = isOpen
        self.ledger = ledger
        origin = identity.address.withoutPort.hashValue ^ identity.agent.hashValue
        meter = LoadMeter(now: now)
    }

    /// The account that stands for this client now.
    var current: ClientAccount { successor ?? self }

    /// Whether the account may become that of the user who has just got a token.
    var hasOnlyLoggedIn: Bool {
        identity.user.isEmpty && !hasRenewed && !hasWatched
            && meter.reading(now: meter.last).load.requests <= Self.loginRequests
    }

    func name(member: String) -> ClientName {
        var name = ClientName()
        name.member = member
        name.address = identity.address
        name.user = identity.user
        name.api = identity.api.rawValue
        name.agent = identity.agent
        return name
    }

    /// Sets the user, unless it is known.
    package func identify(_ user: () -> String) {
        if identity.user.isEmpty { identity.user = user() }
    }

    /// Returns the account of a connection's last request, if it also fits this one.
    package static func last(
        of connection: ConnectionInfo, _ api: ClientAPI, credential: borrowing String?
    ) -> ClientAccount? {
        guard let last = connection.account?.value else { return nil }
        let account = unsafeDowncast(last, to: ClientAccount.self)
        return account.serves(api, credential: credential) ? account : nil
    }

    func serves(_ api: ClientAPI, credential: borrowing String?) -> Bool {
        identity.api == api
            && (credential == nil ? identity.user.isEmpty : credential == self.credential)
    }

    /// The time of the last count, which saves a reading of the clock right after it.
    package var lastUse: NIODeadline { .uptimeNanoseconds(UInt64(meter.last) * 1_000_000) }

    /// Counts a request or a response for the client.
    package func count(_ use: Use, at time: NIODeadline) {
        if let successor { return successor.count(use, at: time) }
        meter.add(use, now: time.milliseconds)
    }

    /// Counts a request or a response for its keys, but not for the client.
    ///
    /// - Parameter time: `nil` for that of the last count for the client.
    package func count(
        _ use: Use, of keys: @autoclosure () -> UsedKeys, at time: NIODeadline? = nil
    ) {
        let now = time?.milliseconds ?? meter.last
        if let use = ledger.sampler.take(use, now: now) {
            ledger.keys.add(use, of: keys(), by: self, now: now)
        }
    }

    package func renewed(lease: Int64, isGrant: Bool = false, at time: NIODeadline) {
        ledger.note(.lease(lease), by: self, isGrant: isGrant, now: time.milliseconds)
    }

    /// Notes that the client has given a v2 key a TTL.
    package func renewed(v2Key key: Bytes, at time: NIODeadline) {
        guard key.count <= RenewalTable.keyBytesMax else { return }
        ledger.note(.v2Key(Bytes(key.array)), by: self, isGrant: false, now: time.milliseconds)
    }

    package func add(_ watcher: any WatchingClient) {
        hasWatched = true
        ledger.watchers[ObjectIdentifier(watcher)] = (self, watcher)
    }

    package func remove(_ watcher: any WatchingClient) {
        ledger.watchers[ObjectIdentifier(watcher)] = nil
    }
}

@available(*, unavailable)
extension ClientAccount: Sendable {}
