//  The certificates and CAs that a TLS context has loaded, with the times at which they expire.

package struct LoadedCertificate: Sendable, Hashable {
    /// Stands for the file of a certificate that a client has presented.
    package static let clientPlace: String = "use by a client"

    package let file: String
    /// The common name, or the organization if there is none.
    package let name: String
    /// The serial number in hexadecimal.
    package let serial: String
    /// The last second of its validity, in seconds since 1970.
    package let notAfter: Int

    /// Returns the certificates of the chains and the trusted CAs, without the CAs of the system.
    static func all(of options: TLSOptions) -> [LoadedCertificate] {
        let chains = [options.certificateFile, options.clientCertificateFile].map { file in
            (file, try? TLSFile.chain(file).map { try X509Certificate($0) })
        }
        let trusted = (options.trustedCAFile, try? TLSFile.authorities(options.trustedCAFile))
        return (chains + [trusted]).flatMap { file, certificates in
            (certificates ?? []).map { certificate in
                LoadedCertificate(
                    file: file, name: CertificateSummary(certificate).name,
                    serial: SerialNumber(certificate.serial).description,
                    notAfter: certificate.notAfter)
            }
        }
    }
}

extension LoadedCertificate {
    package init(ofClient certificate: CertificateSummary) {
        self.init(
            file: Self.clientPlace, name: certificate.name, serial: certificate.serial.description,
            notAfter: certificate.notAfter)
    }
}
