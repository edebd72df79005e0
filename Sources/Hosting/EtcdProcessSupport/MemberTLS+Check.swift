//  Predicts whether peers and clients accept the certificates of a member.

package import EtcdConfig
import EtcdTLS

extension MemberTLS {
    /// Returns the paths of the TLS files that a member loads.
    package static func files(of config: ServerConfig) -> [String] {
        ([config.peerTLS] + (servesClientsWithTLS(config) ? [config.clientTLS] : [])).flatMap {
            TLSOptions($0).files + [$0.crlFile]
        }
    }

    /// Verifies the member's peer certificates as its peers would. A certificate that every peer
    /// would reject is an error. Other rejections are warnings, because a peer may trust other CAs,
    /// or use another address.
    package static func peerProblem(of config: ServerConfig) -> ConfigProblem? {
        guard config.proxy.mode == .off else { return nil }
        // Such a member has no peer, and may never get one.
        let isAlone =
            config.initialCluster.allSatisfy { $0.name == config.name } && config.discovery == nil
            && config.joining.endpoints.isEmpty
        return problem(
            of: peerOptions(config.peerTLS, config), at: config.initialAdvertisePeerURLs,
            setting: "peer-cert-file", severity: { $0.isCertain && !isAlone ? .error : .warning })
    }

    /// Verifies the member's certificate as a client would. It is common that the trusted CA signs
    /// only the certificates of the clients, so an unknown issuer is no problem.
    package static func clientProblem(of config: ServerConfig) -> ConfigProblem? {
        guard servesClientsWithTLS(config) else { return nil }
        return problem(
            of: TLSOptions(config.clientTLS), at: config.advertiseClientURLs, setting: "cert-file",
            severity: { $0.isCertain ? .warning : nil })
    }

    /// - Parameter severity: returns `nil` for a rejection that is no problem.
    private static func problem(
        of options: TLSOptions, at urls: [ConfigURL], setting: String,
        severity: (OwnCertificates.Rejection) -> ConfigProblem.Severity?
    ) -> ConfigProblem? {
        let hosts = urls.filter { $0.scheme.isSecure && !$0.scheme.isUnix }.map(\.host)
        // Files that cannot be loaded are reported where they are loaded.
        guard !hosts.isEmpty, let rejections = try? OwnCertificates(options).rejections(at: hosts),
            let rejection = rejections.first(where: \.isCertain) ?? rejections.first,
            let severity = severity(rejection)
        else { return nil }
        // `migrate` looks for the words about a second member.
        let who =
            !options.dials
            ? "clients may"
            : severity == .error
                ? "peers will" : rejection.isCertain ? "a second member would" : "peers may"
        let message =
            "\(who) reject "
            + "\(rejection.path): \(rejection.reason); see tls.md#if-a-certificate-is-rejected"
        return ConfigProblem(severity, setting: setting, message)
    }
}
