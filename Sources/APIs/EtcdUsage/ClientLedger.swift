//  The clients of one event loop (Usage.md).

package import EtcdHTTPServer
import EtcdProto
package import NIOCore
import RuntimeCore

/// Knows the clients of one event loop, and what they do. Only that loop uses it, so it has no
/// lock. The accounts of open connections are part of these connections' memory. All else is
/// bounded by the ledger's share.
package final class ClientLedger {
    /// How long closed connections are listed.
    static let closedMilliseconds = 300_000
    /// The most users of one connection, as of a proxy, that have accounts of their own.
    private static let accountsMax = 16

    private(set) var open: [ObjectIdentifier: [ClientAccount]] = [:]
    private(set) var closed: [ClientAccount.Identity: ClientAccount] = [:]
    private let closedMax: Int
    var keys: KeySketch
    var sampler = UseSampler()
    private(set) var renewals: RenewalTable
    var watchers: [ObjectIdentifier: (client: ClientAccount, watches: any WatchingClient)] = [:]
    /// When an account that a report would list was last dropped for lack of memory.
    private(set) var forgottenAt: Int?

    init(bytesMax: Int, exists: @escaping @Sendable (Renewable) -> Bool) {
        closedMax = max(8, bytesMax / 8 * 3 / ClientAccount.memoryBytes)
        keys = KeySketch(bytesMax: bytesMax / 8)
        renewals = RenewalTable(bytesMax: bytesMax / 2, exists: exists)
    }

    /// Returns the account for a request. `ClientAccount.last` is faster, and mostly suffices.
    ///
    /// - Parameters:
    ///   - credential: a token or a name. Only one that is new to the connection is passed on to
    ///     `user`, which returns the empty text if it proves nothing.
    ///   - agent: is read only for a new account.
    package func account(
        of connection: ConnectionInfo, api: ClientAPI, credential: String?, user: () -> String,
        agent: () -> String?
    ) -> ClientAccount {
        let account = find(connection, api, credential: credential, user: user, agent: agent)
        connection.account?.value = account
        return account
    }

    private func find(
        _ connection: ConnectionInfo, _ api: ClientAPI, credential: String?, user: () -> String,
        agent: () -> String?
    ) -> ClientAccount {
        let id = ObjectIdentifier(connection)
        let accounts = open[id] ?? []
        for account in accounts where account.serves(api, credential: credential) { return account }
        var name = credential == nil ? "" : user()
        let own = accounts.filter { $0.identity.api == api }
        func match() -> ClientAccount? {
            own.first { $0.identity.user == name } ?? own.first(where: \.hasOnlyLoggedIn)
        }
        if accounts.count >= Self.accountsMax, match() == nil { name = "(others)" }
        if let known = match() {
            known.identity.user = name
            if !name.isEmpty { known.credential = credential }
            return known
        }
        let identity = ClientAccount.Identity(
            address: connection.remoteAddress.isEmpty ? connection.host : connection.remoteAddress,
            user: name, api: api,
            agent: String(
                decoding: (agent() ?? "").utf8.prefix(ClientAccount.agentBytesMax), as: UTF8.self
            ).printable)
        let account = ClientAccount(
            identity, isOpen: true, in: self, now: NIODeadline.now().milliseconds)
        if !name.isEmpty { account.credential = credential }
        open[id] = accounts + [account]
        if accounts.isEmpty {
            connection.closed?.assumeIsolated().whenComplete { _ in
                self.close(connection, now: NIODeadline.now().milliseconds)
            }
        }
        return account
    }

    func close(_ connection: ConnectionInfo, now: Int) {
        for account in open.removeValue(forKey: ObjectIdentifier(connection)) ?? [] {
            var identity = account.identity
            identity.address = connection.host
            if closed[identity] == nil, closed.count >= closedMax { makeRoom(now: now) }
            let sum = closed[identity] ?? ClientAccount(identity, isOpen: false, in: self, now: now)
            closed[identity] = sum
            if now - sum.meter.last > Self.closedMilliseconds {
                sum.meter = LoadMeter(now: now)
                sum.closedCount = 0
            }
            sum.closedCount += 1
            sum.meter.add(account.meter)
            // A long poll may have waited for hours without a request.
            sum.meter.add(Use(bytes: 0, isRequest: false), now: now)
            account.successor = sum
            account.credential = nil
            if account.hasRenewed { renewals.noteRetired() }
        }
    }

    /// Drops a quarter of the accounts of closed connections: first those that no list of clients
    /// shows, and of each kind the oldest.
    private func makeRoom(now: Int) {
        let owners = Set(renewals.entries.values.map { ObjectIdentifier($0.client.current) })
        let ranked = closed.values.map { account in
            let isListed =
                owners.contains(ObjectIdentifier(account))
                || account.identity.api != .grpc
                    && now - account.meter.last <= Self.closedMilliseconds
            return (account: account, rank: (isListed ? 1 : 0, account.meter.last))
        }
        for (account, rank) in ranked.sorted(by: { $0.rank < $1.rank }).prefix(closedMax / 4) {
            closed[account.identity] = nil
            account.isForgotten = true
            if rank.0 == 1 { forgottenAt = now }
        }
        renewals.keep { !$1.isForgotten }
    }

    func note(_ subject: Renewable, by client: ClientAccount, isGrant: Bool, now: Int) {
        client.hasRenewed = true
        renewals.set(
            RenewalTable.Entry(client: client.current, time: now, isGrant: isGrant), for: subject)
    }
}

@available(*, unavailable)
extension ClientLedger: Sendable {}

/// The ledgers of the event loops that serve clients.
package final class ClientLedgers: Sendable {
    private let boxes: [NIOLoopBoundBox<ClientLedger?>]
    private let loopIDs: [ObjectIdentifier]
    private let bytesMax: Int
    private let start = NIODeadline.now().milliseconds
    let exists: @Sendable (Renewable) -> Bool

    /// - Parameter exists: returns whether a lease or a v2 key still exists.
    package init(
        _ loops: [any EventLoop], bytesMax: Int, exists: @escaping @Sendable (Renewable) -> Bool
    ) {
        boxes = loops.map { .makeEmptyBox(valueType: ClientLedger.self, eventLoop: $0) }
        loopIDs = loops.map { ObjectIdentifier($0) }
        self.bytesMax = bytesMax / loops.count
        self.exists = exists
    }

    /// Returns the ledger of the current event loop, which `loop` must be.
    package func ledger(of loop: any EventLoop) -> ClientLedger? {
        guard let place = loopIDs.firstIndex(of: ObjectIdentifier(loop)) else { return nil }
        if let ledger = boxes[place].value { return ledger }
        boxes[place].value = ClientLedger(bytesMax: bytesMax, exists: exists)
        return boxes[place].value
    }

    /// Returns the report of each event loop.
    func reports(_ request: UsageRequest, member: String, on loop: any EventLoop)
        -> EventLoopFuture<[UsageReport]>
    {
        let reports = boxes.map { box in
            box.eventLoop.submit {
                let now = NIODeadline.now().milliseconds
                var report = box.value?.report(request, member: member, now: now) ?? UsageReport()
                report.uptimeMilliseconds = Int64(now - self.start + 1)
                return report
            }
        }
        return EventLoopFuture.whenAllSucceed(reports, on: loop)
    }
}
