//  TLS for the connections of clients or of members: certificates, trusted CAs, and reloading of
//  their files while the process runs.

import EtcdNet
import Glibc
package import NIOCore
package import NIOSSL
import RuntimeCore

/// The TLS configuration of a set of connections. Usable from any thread. All client connections
/// must share one object, and so must all peer connections, so that TLS sessions can be resumed.
package final class TLSContext: Sendable {
    struct Contexts: Sendable {
        var serverConfiguration: TLSConfiguration?
        /// The context for accepted connections. It holds the TLS sessions of clients, so replacing
        /// it ends them.
        var server: NIOSSLContext?
        /// The certificate chains of the sessions in `server`, and replaced together with it. Empty
        /// without a revocation list.
        var chains = SessionChains()
        var client: NIOSSLContext?
        /// Verifies clients and dialled servers, because BoringSSL's rules differ from etcd's.
        var verifier: CertificateVerifier?
        var certificates: [LoadedCertificate] = []
    }

    private enum Revoked: Sendable {
        case noList
        case list(RevocationList)
        /// The file of the revocation list has become invalid, so it is unknown which certificates
        /// are revoked. As in etcd, new connections with a client certificate are rejected, and
        /// open ones stay.
        case unknown(TLSError)

        func rejection(of serials: [[UInt8]]) -> String? {
            switch self {
            case .noList: return nil
            case .unknown(let error): return error.description
            case .list(let list):
                guard let revoked = serials.first(where: { list.contains($0) }) else { return nil }
                return "transport: certificate serial \(SerialNumber(revoked)) revoked"
            }
        }
    }

    /// An accepted connection with a client certificate.
    private struct Connection: Sendable {
        let serials: [[UInt8]]
        let close: @Sendable (String) -> Void
    }

    private struct State: Sendable {
        var contexts: ReloadableFiles<Contexts>
        var revoked: ReloadableFiles<Revoked>
        /// When the TLS sessions of clients must end, because a CA that they depend on expires. In
        /// seconds since 1970.
        var sessionsEnd = Int.max
        /// The connections to close if their certificates are revoked. Empty without a revocation
        /// list.
        var connections: [ObjectIdentifier: Connection] = [:]
        var isPolling = false

        /// Returns the connections that the list rejects, with the reasons.
        mutating func removeRevoked() -> [(Connection, String)] {
            var removed: [(Connection, String)] = []
            for (id, connection) in connections {
                guard let reason = revoked.value.rejection(of: connection.serials) else { continue }
                connections[id] = nil
                removed.append((connection, reason))
            }
            return removed
        }
    }

    package let options: TLSOptions
    private let report: @Sendable (TLSNotice) -> Void
    private let state: Locked<State>

    /// Reads all files.
    ///
    /// - Parameter report: called on any thread after changed files were reloaded.
    package init(
        _ options: TLSOptions, report: @escaping @Sendable (TLSNotice) -> Void = { _ in }
    ) throws(TLSError) {
        self.options = options
        self.report = report
        let contexts = try ReloadableFiles(options.files) { () throws(TLSError) in
            try Self.makeContexts(options)
        }
        let listFiles = options.revocationFile.isEmpty ? [] : [options.revocationFile]
        let revoked = try ReloadableFiles(listFiles, substitute: { .unknown($0) }) {
            () throws(TLSError) in
            try Self.makeRevoked(options)
        }
        state = Locked(State(contexts: contexts, revoked: revoked))
    }

    /// Reads all files again, even unchanged ones.
    package func reload() { _ = refresh(isForced: true) }

    /// Reloads changed files, and returns whether any file cannot be used as it is now.
    package func hasInvalidFiles() -> Bool {
        _ = refresh()
        return state.withLock { $0.contexts.isFailing || $0.revoked.isFailing }
    }

    /// Reloads changed files, and returns the certificates and CAs that new connections use. It is
    /// empty without `TLSOptions.listsCertificates`.
    package func certificates() -> [LoadedCertificate] { refresh().certificates }

    /// Reloads a changed revocation list, and returns its entries; `nil` if it is invalid.
    package func revokedSerials() -> Set<SerialNumber>? {
        _ = refresh(onlyList: true)
        return switch state.withLock({ $0.revoked.value }) {
        case .noList: []
        case .list(let list): list.serials
        case .unknown: nil
        }
    }

    // MARK: For connections

    /// Creates the first handler of an accepted connection. Checks all files for changes, with one
    /// system call each, and reloads changed ones.
    ///
    /// A resumed TLS session has no chain to check. Therefore only a chain that passes all checks
    /// gets a session. All sessions end when the result of those checks may change: when the CA
    /// file or the revocation list changes, and when a CA expires. `TLSHandshake` checks the leaf
    /// certificate of every connection.
    ///
    /// - Parameter rejected: called before the handshake fails, with the reason, and with the
    ///   client's certificate if a trusted CA has signed it.
    package func serverHandler(rejected: @escaping (TLSError, X509Certificate?) -> Void)
        throws(TLSError)
        -> (NIOSSLServerHandler, SessionChains)
    {
        let contexts = refresh()
        guard let context = contexts.server else {
            throw TLSError("KeyFile and CertFile are not presented")
        }
        let chains = contexts.chains
        guard options.verifiesClients, let verifier = contexts.verifier else {
            return (NIOSSLServerHandler(context: context), chains)
        }
        let handler = NIOSSLServerHandler(context: context) { presented, promise in
            do throws(TLSError) {
                let chain = try Self.certificates(presented, of: "client")
                let end = try verifier.verify(chain, as: .client)
                if let rejection = chain.lazy.compactMap(self.listRejection).first {
                    rejected(TLSError(rejection), chain.first)
                    return promise.succeed(.failed)
                }
                let hasRoom = self.options.revocationFile.isEmpty || chains.add(chain)
                self.endSessions(at: hasRoom ? end : 0)
                promise.succeed(.certificateVerified)
            } catch {
                rejected(error, nil)
                promise.succeed(.failed)
            }
        }
        return (handler, chains)
    }

    /// Ensures that no session from before `time`, in seconds since 1970, is resumed after it.
    func endSessions(at time: Int) {
        state.withLock { $0.sessionsEnd = min($0.sessionsEnd, time) }
    }

    private static func certificates(_ presented: [NIOSSLCertificate], of side: String)
        throws(TLSError) -> [X509Certificate]
    {
        do throws(TLSError) {
            return try presented.map { certificate throws(TLSError) in
                try X509Certificate(certificate)
            }
        } catch {
            throw TLSError("tls: failed to parse \(side) certificate: \(error)")
        }
    }

    /// Adds the TLS handlers of an outgoing connection to `host`, a name or an address.
    package func addClientHandlers(
        to pipeline: ChannelPipeline.SynchronousOperations, for host: String
    ) throws {
        let (context, verifier) = try client()
        let wanted = options.dialledServerName.isEmpty ? host : options.dialledServerName
        let name = IPText.bytes(wanted) == nil ? wanted : nil
        guard let verifier, !options.trustsAnyServer else {
            return try pipeline.addHandler(
                NIOSSLClientHandler(context: context, serverHostname: name))
        }
        let report = VerificationReport()
        try pipeline.addHandler(
            NIOSSLClientHandler(context: context, serverHostname: name) {
                [weak report] presented, promise in
                do throws(TLSError) {
                    let chain = try Self.certificates(presented, of: "server")
                    try verifier.verify(chain, as: .server(host: wanted))
                    if let rejection = chain.first.flatMap(self.nameRejection) {
                        throw TLSError(rejection)
                    }
                    promise.succeed(.certificateVerified)
                } catch {
                    report?.failure = error
                    promise.succeed(.failed)
                }
            })
        try pipeline.addHandler(report)
    }

    private func client() throws(TLSError) -> (NIOSSLContext, CertificateVerifier?) {
        let contexts = refresh()
        if let present = contexts.client { return (present, contexts.verifier) }
        return try state.withLock { state throws(TLSError) in
            let maker = TLSContextMaker(options)
            let client = try maker.client()
            let verifier = try maker.verifier()
            state.contexts.amend {
                $0.client = client
                $0.verifier = verifier
            }
            return (client, verifier)
        }
    }

    /// Returns why a client is rejected although a trusted CA has signed its certificate, or `nil`.
    package func rejection(ofClient certificate: X509Certificate) -> String? {
        nameRejection(certificate) ?? listRejection(certificate)
    }

    private func listRejection(_ certificate: X509Certificate) -> String? {
        state.withLock { $0.revoked.value }.rejection(of: [certificate.serial])
    }

    /// Calls `close` with the reason when a later revocation list contains one of the serial
    /// numbers. It is called at most once, on any thread. If the current list already contains one,
    /// returns the reason instead.
    package func watchRevocation(
        of serials: [[UInt8]], on channel: any Channel, close: @escaping @Sendable (String) -> Void
    ) -> String? {
        let id = ObjectIdentifier(channel)
        let (rejection, mustPoll): (String?, Bool) = state.withLock { state in
            if let rejection = state.revoked.value.rejection(of: serials) {
                return (rejection, false)
            }
            state.connections[id] = Connection(serials: serials, close: close)
            return (nil, !exchange(&state.isPolling, with: true))
        }
        channel.closeFuture.whenComplete { _ in self.state.withLock { $0.connections[id] = nil } }
        if mustPoll { pollList(on: channel.eventLoop) }
        return rejection
    }

    /// Checks the revocation list for changes every second while connections depend on it.
    /// Otherwise only a new connection would notice a change, and none may arrive.
    private func pollList(on loop: any EventLoop) {
        loop.scheduleTask(in: .seconds(1)) { [weak self] in
            guard let self else { return }
            _ = refresh(onlyList: true)
            let continues = state.withLock { state in
                state.isPolling = !state.connections.isEmpty
                return state.isPolling
            }
            if continues { pollList(on: loop) }
        }
    }

    private func nameRejection(_ certificate: X509Certificate) -> String? {
        let names = options.allowedCommonNames
        let hosts = options.allowedHostNames
        if names.isEmpty, hosts.isEmpty { return nil }
        let isAllowed =
            names.contains(certificate.commonName)
            || hosts.contains { certificate.rejection(of: $0) == nil }
        return isAllowed ? nil : "client certificate authentication failed"
    }

    // MARK: Files

    func refresh(isForced: Bool = false, onlyList: Bool = false) -> Contexts {
        var revoked: [(Connection, String)] = []
        let (contexts, notices): (Contexts, [TLSNotice?]) = state.withLock { state in
            let second = state.revoked.refresh(isForced: isForced) { () throws(TLSError) in
                try Self.makeRevoked(options)
            }
            var first: TLSNotice?
            if !onlyList {
                first = state.contexts.refresh(isForced: isForced) { () throws(TLSError) in
                    try Self.makeContexts(options)
                }
            }
            var endsSessions = time(nil) > state.sessionsEnd
            if endsSessions { state.sessionsEnd = .max }
            if case .reloaded? = second, options.verifiesClients {
                endsSessions = true
                revoked = state.removeRevoked()
            }
            state.contexts.amend { contexts in
                guard endsSessions || contexts.server == nil else { return }
                contexts.chains = SessionChains()
                // Uses the stored configuration, because the files may be invalid at this moment.
                contexts.server = contexts.serverConfiguration.flatMap {
                    try? TLSContextMaker(options).server($0)
                }
            }
            return (state.contexts.value, [first, second])
        }
        for (connection, reason) in revoked { connection.close(reason) }
        for case let notice? in notices where !notice.files.isEmpty {
            report(notice)
        }
        return contexts
    }

    private static func makeContexts(_ options: TLSOptions) throws(TLSError) -> Contexts {
        var contexts = Contexts()
        // Without files the client trusts the system's CAs. Their list is long, so it is read only
        // when it is needed.
        if options.files.isEmpty { return contexts }
        let maker = TLSContextMaker(options)
        if options.hasCertificate {
            let configuration = try maker.serverConfiguration()
            contexts.serverConfiguration = configuration
            contexts.server = try maker.server(configuration)
        }
        if options.verifiesClients || options.dials { contexts.verifier = try maker.verifier() }
        if options.dials { contexts.client = try maker.client() } else { try maker.checkClient() }
        if options.listsCertificates { contexts.certificates = LoadedCertificate.all(of: options) }
        return contexts
    }

    private static func makeRevoked(_ options: TLSOptions) throws(TLSError) -> Revoked {
        guard !options.revocationFile.isEmpty else { return .noList }
        let path = options.revocationFile
        return .list(try RevocationList(try TLSFile.bytes(path), path: path))
    }
}

extension TLSNotice {
    /// The paths of the files that were read.
    package var files: [String] {
        switch self {
        case .reloaded(let files), .failed(_, let files): files
        }
    }
}
