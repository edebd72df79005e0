//  Self-signed certificates for --auto-tls and --peer-auto-tls, created once and kept in the data
//  directory.

package import EtcdConfig
import EtcdTLS
import FoundationEssentials
package import Logging
import RuntimeCore
import RuntimePosix

/// Creates self-signed certificates below `fixtures` in the data directory, or finds those of an
/// earlier run.
package struct GeneratedCertificate {
    private struct Failure: AdvisableError, CustomStringConvertible {
        let description: String
        let adviceTopic: AdviceTopic?
    }

    private let dataDirectory: String
    private let years: UInt64
    private let files = PosixFileSystem()
    private let logger: Logger

    /// - Parameter years: the validity of new certificates.
    package init(dataDirectory: String, years: UInt64, logger: Logger) {
        self.dataDirectory = dataDirectory
        self.years = years
        self.logger = logger
    }

    /// Sets the paths of the certificate and the key in `settings`, and creates both files if one
    /// is missing. `side` is `client` or `peer`.
    ///
    /// - Parameter creates: if false, missing files leave `settings` as they are.
    package func provide(
        _ settings: inout TLSSettings, _ side: String, hosts: [String], creates: Bool = true
    ) throws {
        let directory = "\(dataDirectory)/fixtures/\(side)"
        let certificate = "\(directory)/cert.pem"
        let key = "\(directory)/key.pem"
        do {
            if try files.info(certificate) == nil || files.info(key) == nil {
                guard creates else { return }
                try files.createDirectory(directory, permissions: 0o700)
                try make(hosts, certificate, key)
            }
        } catch {
            throw Failure(
                description: "failed to get \(side) self-signed certs: \(error)",
                adviceTopic: AdviceTopic(of: error))
        }
        settings.certFile = certificate
        settings.keyFile = key
        settings.clientCertFile = certificate
        settings.clientKeyFile = key
    }

    private func make(_ hosts: [String], _ certificate: String, _ key: String) throws {
        // Certificates cannot express years after 9999.
        let days = Double(min(years, 5_000) * 365)
        let now = Date()
        let end = now.addingTimeInterval(days * 86_400)
        logger.warning(
            "automatically generate certificates",
            metadata: ["certificate-validity-bound-not-after": "\(end.formatted(.iso8601))"])
        let made = try SelfSignedCertificate(hosts: hosts, notBefore: now, notAfter: end)
        // The certificate is written last: if a crash leaves only the key, the next startup creates
        // both.
        try write(made.key, to: key, permissions: 0o600)
        try write(made.certificate, to: certificate, permissions: 0o644)
        logger.info("created cert file", metadata: ["path": "\(certificate)"])
        logger.info("created key file", metadata: ["path": "\(key)"])
    }

    private func write(_ text: String, to path: String, permissions: UInt32) throws {
        let temporary = "\(path).tmp"
        if try files.info(temporary) != nil { try files.remove(temporary) }
        try files.replaceAtomically(
            path, temporary: temporary, with: Array(text.utf8), permissions: permissions)
    }
}
