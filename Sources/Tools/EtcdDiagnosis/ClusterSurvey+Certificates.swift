//  Measures the certificates of a running cluster, and who can use its ports.

import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdTLS
import NIOCore

extension ClusterSurvey {
    /// Returns the certificates that the members present on their client and peer ports, and those
    /// in this command's own certificate and CA files.
    func certificates(
        _ members: [Measurements.Member]
    ) async -> [Measurements.Certificate] {
        let urls = members.flatMap { $0.clientURLs + $0.peerURLs }
        let origins = Set(urls + settings.endpoints.map { settings.origin($0) }).filter {
            $0.hasPrefix("https://") || $0.hasPrefix("unixs://")
        }.sorted()
        let presented = await concurrently(origins) { origin in
            let found = try? await CertificateSummary.presented(
                by: origin, settings.tls, timeout: timeout, on: loop
            ).get()
            return (found ?? []).map { Measurements.Certificate(place: origin, summary: $0) }
        }
        return presented.flatMap(\.self)
            + Measurements.Certificate.inFiles([
                settings.tls.clientCertificateFile, settings.tls.trustedCAFile,
            ])
    }

    /// Returns a description of each peer port that a client could use. Tries each port with this
    /// command's client certificate, and without a certificate. A loopback port that needs no
    /// certificate is not reported, because local processes are trusted.
    func peerPortAccess(_ found: Measurements) async -> [String] {
        let hasCertificate = !settings.tls.clientCertificateFile.isEmpty
        let hasUsers =
            !settings.token.isEmpty || found.gaps.contains { $0.next == Self.loginCommand }
        guard hasCertificate || hasUsers else { return [] }
        let ports = found.responding.flatMap { member in
            member.peerURLs.compactMap { try? ConfigURL($0) }.filter { !$0.scheme.isUnix }
                .map { (url: $0, client: settings.origin(member.endpoint)) }
        }
        return await concurrently(ports) { port -> String? in
            let url = port.url
            guard url.scheme.isSecure || !url.hostIsLoopback,
                await serves(url.text, showingCertificate: true)
            else { return nil }
            if hasCertificate, await !serves(url.text, showingCertificate: false) {
                return "\(url) accepts the client certificate \(settings.tls.clientCertificateFile)"
            }
            if url.hostIsLoopback { return nil }
            if !hasUsers, await serves(port.client, showingCertificate: false) { return nil }
            return "\(url) needs no certificate, while clients need "
                + (hasUsers ? "a user" : "one")
        }.compactMap(\.self)
    }

    /// Returns why a call to an endpoint has failed, or `nil` if its member may be down. The probes
    /// send no user, password or token.
    func mistake(at endpoint: String, _ error: GRPCStatus) async -> ConnectionMistake? {
        if error.message.contains("etcdserver:") { return nil }
        let origin = settings.origin(endpoint)
        if let known = ConnectionMistake(at: origin, error: error.message) { return known }
        if error.message.contains("connection refused") { return nil }
        let other = ConnectionMistake.withOtherScheme(origin)
        let isSecure = TLSRequirement.isSecure(origin)
        if isSecure, await serves(other, showingCertificate: false), await !hasTLS(origin) {
            return .hasNoTLS
        }
        // A member that was too busy for the call may still respond to a probe.
        if error.code == .deadlineExceeded || error.message.contains(HTTPClientError.timeoutText) {
            return nil
        }
        if await hasTLS(isSecure ? origin : other) {
            guard isSecure else { return .needsTLS }
            if await versionStatus(origin, showingCertificate: true) == nil {
                return .clientCertificate
            }
        }
        return await versionStatus(origin, showingCertificate: true) == nil ? nil : .otherPort
    }

    private func hasTLS(_ origin: String) async -> Bool {
        let presented = CertificateSummary.presented(
            by: origin, settings.tls, timeout: timeout, on: loop)
        return (try? await presented.get()) != nil
    }

    private func serves(_ origin: String, showingCertificate: Bool) async -> Bool {
        await versionStatus(origin, showingCertificate: showingCertificate) == 200
    }

    /// Returns the HTTP status of `/version`, if any. The server's certificate is not verified,
    /// because clients usually do not have the CA of the peer ports.
    private func versionStatus(_ origin: String, showingCertificate: Bool) async -> Int? {
        var options = showingCertificate ? settings.tls : TLSOptions()
        options.dials = true
        options.trustsAnyServer = true
        guard let tls = try? TLSContext(options) else { return nil }
        let client = HTTPClient(loops: loop, tls: tls)
        defer { client.shutdown() }
        let response = try? await client.execute(
            HTTPClientRequest(origin: origin, target: "/version"), on: loop, timeout: timeout,
            maximumBody: 64 << 10
        ).get()
        return response?.status
    }
}
