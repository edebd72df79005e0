//  `etcd-swift healthcheck`: reports the health of members, for container engines and scripts.

package import CommandLineParser
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdNet
import EtcdTLS
import EtcdToolSupport
import EtcdTools
import Glibc
import JSON
import NIOCore
import RuntimeCore
import RuntimePosix

package enum HealthcheckCommand {
    package static let entry = ToolCommand(
        use: "healthcheck [--endpoints URLS] [flags]",
        short: "Check the health of members. The exit code is 0 if all are healthy, and 1 "
            + "otherwise. Without --endpoints, check the local member.",
        example: """
              # Check two members
              etcd-swift healthcheck --endpoints http://10.0.0.1:2379,http://10.0.0.2:2379

              # Check the member on this machine, even if the cluster has no quorum
              etcd-swift healthcheck --serializable
            """,
        flags: [
            .text("endpoints", "Client URLs, comma separated.", placeholder: "URLS"),
            .boolean(
                "serializable",
                "Check only the member itself, so that it passes as a learner or without a quorum."
            ),
            .text("timeout", "Timeout of the requests; 5s by default.", placeholder: "TIME"),
            .text(
                "cacert",
                "CA certificates that verify the members; by default, those of the system.",
                placeholder: "FILE"),
            .text("cert", "Client certificate to present to the members.", placeholder: "FILE"),
            .text("key", "Private key for --cert.", placeholder: "FILE"),
            .boolean("insecure-skip-tls-verify", "Do not verify the members' certificates."),
        ], inheritedFlags: ToolFlag.ofMember)

    private static let maximumResponse = 64 << 10

    /// The result of one request. Each failure has its reason.
    private enum Verdict {
        case healthy
        /// The member has responded, and its response shows that it is unhealthy.
        case reported(String)
        case unhealthy(String)
        /// The member has closed the connection without a response.
        case closed(String)
        case unusableFiles(String)
        case clientRejected(String)
        case serverRejected(String)
        /// The member has ended the handshake before it has sent or asked for a certificate.
        case noAgreement(String)
    }

    /// Prints one line per member.
    ///
    /// - Parameter arguments: the arguments after `healthcheck`.
    /// - Returns: 0 if all members are healthy, 1 if one is not or could not be checked, 2 for an
    ///   invalid command line.
    package static func run(arguments: [String]) async -> Int32 {
        signal(SIGPIPE, SIG_IGN)
        var warning: String?
        let outcome = HealthcheckQuery.read(
            arguments: arguments, environment: ProcessEnvironment.variables,
            readFile: { try PosixFileSystem().readToEnd($0) },
            installed: {
                let member = try? InstalledMember(ToolInvocation(program: "healthcheck"))
                warning = member?.warning
                // Variables and other files are loaded as for a member, with their errors.
                guard let settings = member?.settings,
                    settings.service != nil || settings.file == MemberSettings.packagedFile
                else { return nil }
                return settings.config
            })
        switch outcome {
        case .help(let text):
            FileDescriptors.write(text, to: STDOUT_FILENO)
            return 0
        case .failure(let message, let exitCode):
            FileDescriptors.write(message, to: STDERR_FILENO)
            return exitCode
        case .query(let query):
            let exitCode = await check(query)
            if let warning, exitCode != 0 {
                FileDescriptors.write("healthcheck: \(warning.printable)\n", to: STDERR_FILENO)
            }
            return exitCode
        }
    }

    private static func check(_ query: HealthcheckQuery) async -> Int32 {
        for flag in query.unusedFlags {
            FileDescriptors.write(
                "healthcheck: \(flag) has no effect, because no endpoint uses TLS\n",
                to: STDERR_FILENO)
        }
        let loops = EventLoops(count: 1)
        var isHealthy = true
        for endpoint in query.endpoints {
            let problem = await ProgressLine.duringRequest("checking \(endpoint)") {
                await fault(of: endpoint, query, on: loops.next())
            }
            isHealthy = isHealthy && problem == nil
            let result = problem.map { $0 + missingPortHint(for: endpoint) } ?? "is healthy"
            FileDescriptors.write(
                Secrets.hidden(in: "\(endpoint) \(result.printable)\n"),
                to: problem == nil ? STDOUT_FILENO : STDERR_FILENO)
        }
        try? await loops.shutdown()
        return isHealthy ? 0 : 1
    }

    /// Returns what to print after the endpoint, or `nil` if the member reports that it is healthy.
    /// Tries the client certificates until the member accepts one, and then its local socket.
    private static func fault(
        of endpoint: String, _ query: HealthcheckQuery, on loop: any EventLoop
    ) async -> String? {
        // These are not presented, because the member would log a rejection for every check.
        let unfit = query.certificates.filter {
            (try? CertificateSummary.read($0.file))?.first?.permitsClients == false
        }
        let fit = query.certificates.filter { !unfit.contains($0) }
        var reasons = unfit.map { "\($0.file) lacks the extended key usage clientAuth" }
        let attempts: [HealthcheckQuery.Certificate?] = fit.isEmpty ? [nil] : fit
        var hasOtherFault = false
        for certificate in attempts {
            var options = TLSOptions(query, certificate)
            var verdict = await ask(endpoint, query, options, on: loop)
            for name in query.otherServerNames {
                guard case .serverRejected = verdict else { break }
                options.dialledServerName = name
                verdict = await ask(endpoint, query, options, on: loop)
            }
            // A member closes the connection after a valid certificate if its CRL is invalid.
            if case .closed = verdict, unfit.isEmpty { hasOtherFault = true }
            switch verdict {
            case .healthy: return nil
            case .reported(let reason): return "is unhealthy: \(reason)"
            case .unhealthy(let reason):
                let wait = await WaitSurvey.askLocally(endpoint)?.situation.map {
                    "; the member waits in the situation \($0.rawValue); see \($0.section)"
                }
                return "is unhealthy: \(reason)\(wait ?? "")"
            case .closed(let reason) where query.certificates.isEmpty:
                return "is unhealthy: \(reason)"
            case .serverRejected(let reason):
                return "was not checked: \(reason). Give the CA of the member's certificate with "
                    + "--cacert, and one of its names in --endpoints; see "
                    + "troubleshooting.md#tls-errors"
            case .noAgreement(let reason):
                return "was not checked: \(reason). The member accepts none of the TLS versions "
                    + "or cipher suites that this command offers; check its --cipher-suites and "
                    + "--tls-max-version, and that they suit the key of its certificate"
            case .unusableFiles(let reason) where attempts.count == 1 && unfit.isEmpty:
                return "was not checked: \(reason)"
            case .unusableFiles(let reason): reasons.append(reason)
            case .clientRejected(let reason), .closed(let reason):
                reasons.append("with \(certificate?.file ?? "no certificate"): \(reason)")
            }
        }
        if !hasOtherFault {
            switch await askLocally(endpoint, query, on: loop) {
            case .healthy: return nil
            case .reported(let reason): return "is unhealthy: \(reason)"
            default: break
            }
        }
        return "was not checked: \(reasons.joined(separator: "; ")). Give a client certificate "
            + "that the member trusts with --cert and --key, or start the member with "
            + "--listen-metrics-urls http://127.0.0.1:2381, which needs no TLS flags"
    }

    /// Reads the health from the member's local socket, after a check of the dates of the
    /// certificate at its TLS port. Returns `nil` if there is no such socket or certificate.
    private static func askLocally(
        _ endpoint: String, _ query: HealthcheckQuery, on loop: any EventLoop
    ) async -> Verdict? {
        guard let url = query.localURL,
            let presented = await certificate(of: endpoint, query, on: loop)
        else { return nil }
        let now = CivilDate(SystemClock().now().wall).unixSeconds
        guard presented.notBefore <= now, now <= presented.notAfter else {
            return .reported("its certificate has expired or is not yet valid")
        }
        let socket = LocalSocket(
            url, dataDirectory: query.dataDirectory, trustsPort: query.trustsAnyServer)
        let timeout = TimeAmount.milliseconds(Int64(clamping: query.timeoutMilliseconds))
        return try? await verdict(query) { target in
            guard let response = await socket.get(target, timeout: timeout, on: loop) else {
                throw CancellationError()
            }
            return response
        }
    }

    /// Returns the certificate that the member presents, without verifying it.
    private static func certificate(
        of endpoint: String, _ query: HealthcheckQuery, on loop: any EventLoop
    ) async -> CertificateSummary? {
        let timeout = TimeAmount.milliseconds(Int64(clamping: query.timeoutMilliseconds))
        return try? await CertificateSummary.presented(
            by: endpoint, TLSOptions(query, nil), timeout: timeout, on: loop
        ).get().first
    }

    private static func ask(
        _ endpoint: String, _ query: HealthcheckQuery, _ options: TLSOptions,
        on loop: any EventLoop
    ) async -> Verdict {
        let client: HTTPClient
        do {
            client = HTTPClient(loops: loop, tls: try TLSContext(options))
        } catch {
            return .unusableFiles("\(error)")
        }
        defer { client.shutdown() }
        do {
            return try await verdict(query) { target in
                try await client.execute(
                    HTTPClientRequest(origin: endpoint, target: target), on: loop,
                    timeout: .milliseconds(Int64(clamping: query.timeoutMilliseconds)),
                    maximumBody: maximumResponse
                ).get()
            }
        } catch {
            let text = "\(error)"
            switch TLSFailure.Cause(of: text) {
            case .unknownAuthority, .serverCertificate: return .serverRejected(text)
            case .clientCertificate: return .clientRejected(text)
            case .alert where text.contains("certificate"): return .clientRejected(text)
            case .alert:
                // In TLS 1.2, "handshake failure" is also the alert for a missing certificate.
                let presented = await certificate(of: endpoint, query, on: loop)
                return presented == nil ? .noAgreement(text) : .clientRejected(text)
            case .other, nil:
                let isClosed = (error as? HTTPClientError)?.kind == .closed
                return isClosed ? .closed(text) : .unhealthy(text)
            }
        }
    }

    private static func verdict(
        _ query: HealthcheckQuery, get: (_ target: String) async throws -> HTTPClientResponse
    ) async throws -> Verdict {
        let response = try await get(query.target)
        let body = Bytes(Array(response.body.readableBytesView))
        let report = try? JSONValue.parse(body)
        if response.status == 200, report?["health"]?.text == "true" {
            // etcd before 3.6 does not have this check, and responds with the status 404.
            guard let target = query.learnerTarget, try await get(target).status == 503 else {
                return .healthy
            }
            return .reported(
                "it is a learner, and serves only serializable reads until its promotion")
        }
        if let reason = report?["reason"]?.text, !reason.isEmpty { return .reported(reason) }
        let text = "HTTP status \(response.status) \(body.text)"
        return report?["health"] == nil ? .unhealthy(text) : .reported(text)
    }
}

extension TLSOptions {
    fileprivate init(_ query: HealthcheckQuery, _ certificate: HealthcheckQuery.Certificate?) {
        self.init()
        clientCertificateFile = certificate?.file ?? ""
        clientKeyFile = certificate?.keyFile ?? ""
        trustedCAFile = query.authoritiesFile
        trustsAnyServer = query.trustsAnyServer
        dials = true
    }
}
