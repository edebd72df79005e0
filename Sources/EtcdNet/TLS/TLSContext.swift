//  TLS for connections of clients or of members: certificates, trusted authorities, and reloading
//  of their files while the process runs.

import Glibc
import NIOCore
import NIOSSL
import Synchronization

/// Usable from any thread. All connections of clients, or all of members, must share one object, so
/// that TLS sessions can be resumed.
package final class TLSContext: Sendable {
    private struct Contexts: Sendable {
        var serverConfiguration: TLSConfiguration?
        /// Holds the sessions of clients. Replaced to end them.
        var server: NIOSSLContext?
        var client: NIOSSLContext?
        /// Verifies clients and dialled servers, because BoringSSL's rules differ from etcd's.
        var verifier: CertificateVerifier?
    }

    private enum Revoked: Sendable {
        case noList
        case list(RevocationList)
        /// The file has not been readable yet: all client certificates are rejected.
        case unknown(TLSError)
    }

    private struct State: Sendable {
        var contexts: ReloadableFiles<Contexts>
        var revoked: ReloadableFiles<Revoked>
        /// When an authority expires on which the sessions of clients depend.
        var sessionsEnd = Int.max
    }

    package let options: TLSOptions
    private let report: @Sendable (TLSNotice) -> Void
    private let state: Mutex<State>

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
        let revoked = ReloadableFiles(listFiles, substitute: { .unknown($0) }) {
            () throws(TLSError) in
            try Self.makeRevoked(options)
        }
        state = Mutex(State(contexts: contexts, revoked: revoked))
        if case .unknown(let error) = revoked.value { report(.failed(error, listFiles)) }
    }

    /// Reads all files again, even unchanged ones.
    package func reload() { _ = refresh(isForced: true) }

    // MARK: For connections

    /// Creates the first handler of an accepted connection. Checks all files for changes, with one
    /// system call each, and reloads changed ones.
    ///
    /// A resumed session has no chain to check. Therefore only a chain that passes all checks gets
    /// a session, and all sessions end when the result for a chain may change: with the
    /// authorities, with the revocation list, and when an authority expires. `TLSHandshake` checks
    /// the leaf of every connection.
    ///
    /// - Parameter rejected: called before the handshake fails, with the reason, and with the
    ///   client's certificate if an authority has signed it.
    func serverHandler(rejected: @escaping (TLSError, X509Certificate?) -> Void) throws(TLSError)
        -> NIOSSLServerHandler
    {
        let contexts = refresh()
        let context = try Self.server(of: contexts)
        guard options.verifiesClients, let verifier = contexts.verifier else {
            return NIOSSLServerHandler(context: context)
        }
        return NIOSSLServerHandler(context: context) { shown, promise in
            do throws(TLSError) {
                let chain = try Self.certificates(shown, of: "client")
                let end = try verifier.verify(chain, as: .client)
                if let rejection = chain.lazy.compactMap(self.listRejection).first {
                    rejected(TLSError(rejection), chain.first)
                    return promise.succeed(.failed)
                }
                self.endSessions(at: end)
                promise.succeed(.certificateVerified)
            } catch {
                rejected(error, nil)
                promise.succeed(.failed)
            }
        }
    }

    /// Ensures that no session from before `time`, in seconds since 1970, is resumed after it.
    func endSessions(at time: Int) {
        state.withLock { $0.sessionsEnd = min($0.sessionsEnd, time) }
    }

    private static func certificates(_ shown: [NIOSSLCertificate], of side: String)
        throws(TLSError) -> [X509Certificate]
    {
        do throws(TLSError) {
            return try shown.map { certificate throws(TLSError) in
                try X509Certificate(certificate)
            }
        } catch {
            throw TLSError("tls: failed to parse \(side) certificate: \(error)")
        }
    }

    /// The current context for accepted connections.
    func server() throws(TLSError) -> NIOSSLContext { try Self.server(of: refresh()) }

    private static func server(of contexts: Contexts) throws(TLSError) -> NIOSSLContext {
        guard let context = contexts.server else {
            throw TLSError("KeyFile and CertFile are not presented")
        }
        return context
    }

    /// Adds the TLS handlers of an outgoing connection to `host`, a name or an address.
    func addClientHandlers(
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
                [weak report] shown, promise in
                do throws(TLSError) {
                    let chain = try Self.certificates(shown, of: "server")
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
            let (client, verifier) = (try maker.client(), try maker.verifier())
            state.contexts.amend {
                $0.client = client
                $0.verifier = verifier
            }
            return (client, verifier)
        }
    }

    /// Returns why a client is rejected although an authority has signed its certificate, or `nil`.
    func rejection(ofClient certificate: X509Certificate) -> String? {
        nameRejection(certificate) ?? listRejection(certificate)
    }

    private func listRejection(_ certificate: X509Certificate) -> String? {
        switch state.withLock({ $0.revoked.value }) {
        case .noList: return nil
        case .unknown(let error): return error.description
        case .list(let list):
            guard list.contains(certificate.serial) else { return nil }
            let serial = certificate.serial.drop { $0 == 0 }.map { byte in
                byte < 16 ? "0" + String(byte, radix: 16) : String(byte, radix: 16)
            }
            return "transport: certificate serial \(serial.joined()) revoked"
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

    private func refresh(isForced: Bool = false) -> Contexts {
        let (contexts, notices) = state.withLock { state in
            let second = state.revoked.refresh(isForced: isForced) { () throws(TLSError) in
                try Self.makeRevoked(options)
            }
            let first = state.contexts.refresh(isForced: isForced) { () throws(TLSError) in
                try Self.makeContexts(options)
            }
            var endsSessions = time(nil) > state.sessionsEnd
            if endsSessions { state.sessionsEnd = .max }
            if case .reloaded? = second, options.verifiesClients { endsSessions = true }
            state.contexts.amend { contexts in
                guard endsSessions || contexts.server == nil else { return }
                // Not from the files, which may be invalid at this moment.
                contexts.server = contexts.serverConfiguration.flatMap {
                    try? TLSContextMaker(options).server($0)
                }
            }
            return (state.contexts.value, [first, second])
        }
        for case let notice? in notices where !notice.files.isEmpty {
            report(notice)
        }
        return contexts
    }

    private static func makeContexts(_ options: TLSOptions) throws(TLSError) -> Contexts {
        var contexts = Contexts()
        // Without files the client trusts the system's authorities. Their list is long and read
        // only when needed.
        if options.files.isEmpty { return contexts }
        let maker = TLSContextMaker(options)
        if options.hasCertificate {
            let configuration = try maker.serverConfiguration()
            contexts.serverConfiguration = configuration
            contexts.server = try maker.server(configuration)
        }
        if options.verifiesClients || options.dials { contexts.verifier = try maker.verifier() }
        if options.dials { contexts.client = try maker.client() } else { try maker.checkClient() }
        return contexts
    }

    private static func makeRevoked(_ options: TLSOptions) throws(TLSError) -> Revoked {
        guard !options.revocationFile.isEmpty else { return .noList }
        return .list(try RevocationList(try FileText.read(options.revocationFile)))
    }
}

extension TLSNotice {
    package var files: [String] {
        switch self {
        case .reloaded(let files), .failed(_, let files): files
        }
    }
}
