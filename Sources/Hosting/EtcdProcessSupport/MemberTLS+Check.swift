//  The part of `config check` that reads the TLS files.

package import EtcdConfig
import EtcdTLS

extension MemberTLS {
    /// Loads the TLS files as a startup does, and verifies the member's certificates as its peers
    /// and clients would. Creates no file.
    ///
    /// A certificate that every peer would reject is an error. Other rejections are warnings,
    /// because the other side may trust other CAs, or use another address.
    package static func problems(of config: ServerConfig) -> [ConfigProblem] {
        let peer = problems(
            of: peerOptions(config.peerTLS, config), at: config.initialAdvertisePeerURLs,
            setting: "peer-cert-file", severity: { $0.isCertain ? .error : .warning })
        guard servesClientsWithTLS(config) else { return peer }
        // It is common that the trusted CA signs only the certificates of the clients.
        return peer
            + problems(
                of: TLSOptions(config.clientTLS), at: config.advertiseClientURLs,
                setting: "cert-file", severity: { $0.isCertain ? .warning : nil })
    }

    /// - Parameter severity: returns `nil` for a rejection that is no problem.
    private static func problems(
        of options: TLSOptions, at urls: [ConfigURL], setting: String,
        severity: (OwnCertificates.Rejection) -> ConfigProblem.Severity?
    ) -> [ConfigProblem] {
        let side = options.dials ? "peer" : "client"
        do throws(TLSError) {
            let hosts = urls.filter { $0.scheme.isSecure && !$0.scheme.isUnix }.map(\.host)
            let rejections = try OwnCertificates(options).rejections(at: hosts)
            guard let rejection = rejections.first(where: \.isCertain) ?? rejections.first,
                let severity = severity(rejection)
            else { return [] }
            let message =
                "\(side)s \(severity == .error ? "will" : "may") reject \(rejection.path): "
                + "\(rejection.reason); see tls.md#if-a-certificate-is-rejected"
            return [ConfigProblem(severity, setting: setting, message)]
        } catch {
            let message = "cannot load the \(side) TLS files: \(error)"
            return [ConfigProblem(.error, setting: setting, message)]
        }
    }
}
