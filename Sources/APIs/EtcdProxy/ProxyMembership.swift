//  Keeps a proxy's endpoints up to date with the cluster's members.

import EtcdHTTPClient
package import EtcdMembership
package import Logging
import RuntimeCore

/// Requests the member list at startup and then periodically. Safe to use from any thread.
package final class ProxyMembership: Sendable {
    /// Returns the member list of the first of these peer URLs that responds.
    package typealias Query = @Sendable (_ peerURLs: [String]) async -> [Member]?

    /// If the refresh interval is at least this long, a proxy without endpoints refreshes every
    /// second instead, as in etcd.
    private static let longIntervalMilliseconds: UInt64 = 30_000
    private static let retryMilliseconds: UInt64 = 1_000
    /// The shortest refresh interval. Shorter ones would only cause load.
    private static let intervalMillisecondsMin: UInt64 = 100

    private let director: ProxyDirector
    private let remember: @Sendable ([String]) throws -> Void
    private let fetch: Query
    private let intervalMilliseconds: UInt64
    private let servesTLS: Bool
    private let logger: Logger
    private let state: Locked<State>

    private struct State {
        var peerURLs: [String]
        /// Whether peer URLs from a member have been stored.
        var isConfirmed = false
        var hasFoundEndpoints = false
        /// The URLs of the latest list that were not used because they have no TLS.
        var ignored: [String] = []
    }

    /// - Parameters:
    ///   - peerURLs: the URLs at which the first member list is requested.
    ///   - servesTLS: whether clients reach the proxy over TLS.
    ///   - remember: stores peer URLs that have changed, or that a member has confirmed for the
    ///     first time.
    package init(
        director: ProxyDirector, peerURLs: [String], intervalMilliseconds: UInt64,
        servesTLS: Bool = false, logger: Logger, fetch: @escaping Query,
        remember: @escaping @Sendable ([String]) throws -> Void
    ) {
        self.director = director
        self.intervalMilliseconds = intervalMilliseconds
        self.servesTLS = servesTLS
        self.logger = logger
        self.fetch = fetch
        self.remember = remember
        state = Locked(State(peerURLs: peerURLs))
    }

    /// Requests the member list once. If no member responds, the proxy has no endpoints afterwards.
    ///
    /// A response without peer URLs counts as no response, because the proxy would have no URL for
    /// its next request.
    package func refresh() async {
        let before = state.withLock { $0 }
        let members = await fetch(before.peerURLs) ?? []
        guard members.contains(where: { !$0.peerURLs.isEmpty }) else {
            logger.warning(
                "could not retrieve cluster information from the given URLs",
                metadata: ["peer-urls": .array(before.peerURLs.map { .string($0) })])
            director.replace([])
            return
        }
        let (peerURLs, clientURLs) = usableURLs(of: members, knownAt: before.peerURLs)
        if !before.isConfirmed || peerURLs != before.peerURLs { store(peerURLs) }
        if peerURLs != before.peerURLs {
            logger.info(
                "proxy updated peer URLs",
                metadata: [
                    "from": .array(before.peerURLs.map { .string($0) }),
                    "to": .array(peerURLs.map { .string($0) }),
                ])
        }
        state.withLock { $0.peerURLs = peerURLs }
        director.replace(clientURLs)
        noteEndpoints(clientURLs)
    }

    /// Returns the URLs of the members, without the plain-text URLs where TLS is required. Logs the
    /// ignored URLs.
    ///
    /// Members may have TLS only among themselves, and a proxy may add TLS to a cluster without it.
    /// So if only the peers or only the proxy use TLS, http client URLs are used when there are no
    /// others. If both the peers and the proxy use TLS, http client URLs are never used.
    private func usableURLs(of members: [Member], knownAt known: [String])
        -> (peers: [String], clients: [String])
    {
        let listedPeers = members.flatMap(\.peerURLs).sorted()
        let listedClients = members.flatMap(\.clientURLs).sorted()
        let peers = listedPeers.filter(TLSRequirement(given: known).permits)
        let hasPeerTLS = known.contains(where: TLSRequirement.isSecure)
        let secure = listedClients.filter { !$0.hasPrefix("http://") }
        let needsTLS = secure.isEmpty ? hasPeerTLS && servesTLS : hasPeerTLS || servesTLS
        let clients = needsTLS ? secure : listedClients
        let ignored = (listedPeers + listedClients).filter { !(peers + clients).contains($0) }
        if state.withLock({ exchange(&$0.ignored, with: ignored) }) != ignored, !ignored.isEmpty {
            logger.warning(
                "ignored URLs of members", metadata: ["reason": "\(TLSRequirement.reason(ignored))"]
            )
        }
        return (peers.isEmpty ? known : peers, clients)
    }

    private func store(_ peerURLs: [String]) {
        do {
            try remember(peerURLs)
            state.withLock { $0.isConfirmed = true }
        } catch {
            logger.warning(
                "proxy failed to write its cluster file", metadata: ["error": "\(error)"])
        }
    }

    private func noteEndpoints(_ clientURLs: [String]) {
        if clientURLs.isEmpty { return }
        let isFirst = state.withLock { state in
            defer { state.hasFoundEndpoints = true }
            return !state.hasFoundEndpoints
        }
        guard isFirst else { return }
        logger.info(
            "endpoints found", metadata: ["endpoints": .array(clientURLs.map { .string($0) })])
    }

    /// Refreshes periodically until the task is cancelled.
    package func run() async {
        while true {
            let retriesEarly =
                intervalMilliseconds >= Self.longIntervalMilliseconds && director.available.isEmpty
            let pause =
                retriesEarly
                ? Self.retryMilliseconds : max(intervalMilliseconds, Self.intervalMillisecondsMin)
            try? await Task.sleep(for: .milliseconds(Int64(clamping: pause)))
            if Task.isCancelled { return }
            await refresh()
        }
    }
}
