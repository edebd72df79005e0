//  Why an endpoint cannot be used, if the cause is not that its member is down.

import EtcdHTTPClient
import EtcdTLS

/// A mismatch between the connection flags of `diagnose` and an endpoint. The cluster may be fine.
enum ConnectionMistake: Sendable {
    case needsTLS
    case hasNoTLS
    case unknownAuthority
    /// The server's certificate has other names, or is not valid at this time.
    case serverCertificate
    case clientCertificate
    /// The port serves HTTP, but not the v3 API.
    case otherPort
    case unknownHost
    case noPort

    /// Recognizes a mistake without a probe; `nil` if there is no sign of one.
    ///
    /// - Parameter error: why a call to `origin` has failed before a member has responded.
    init?(at origin: String, error: String) {
        switch TLSFailure.Cause(of: error) {
        case .unknownAuthority: self = .unknownAuthority
        case .serverCertificate: self = .serverCertificate
        case .clientCertificate: self = .clientCertificate
        case _ where HostLookup.hasFailed(origin): self = .unknownHost
        case _ where !missingPortHint(for: origin).isEmpty: self = .noPort
        case .alert, .other, nil: return nil
        }
    }

    /// Returns the origin with `http` instead of `https`, or the reverse.
    static func withOtherScheme(_ origin: String) -> String {
        let scheme = origin.prefix { $0 != ":" }
        return "\(scheme.hasSuffix("s") ? scheme.dropLast() : scheme + "s")"
            + origin.dropFirst(scheme.count)
    }

    /// Returns the gap of an endpoint, with the correction of this mistake.
    func gap(at origin: String, _ error: String) -> Measurements.Gap {
        let other = Self.withOtherScheme(origin)
        let (step, flags): (String, String) =
            switch self {
            case .needsTLS: ("the port uses TLS, so change the scheme", "--endpoints \(other)")
            case .hasNoTLS:
                ("the port does not use TLS, so change the scheme", "--endpoints \(other)")
            case .unknownAuthority:
                ("give the CA that has signed the member's certificate", "--cacert CA-FILE")
            case .serverCertificate:
                (
                    "use a name from the member's certificate, or correct the certificate or the "
                        + "clock; see troubleshooting.md#tls-errors", ""
                )
            case .clientCertificate:
                (
                    "the member ends the TLS connection, and logs why; give a valid client "
                        + "certificate from a CA that it trusts", "--cert FILE --key FILE"
                )
            case .otherPort:
                (
                    "the port serves HTTP, but not gRPC: it may be a peer port, a metrics port or "
                        + "a proxy", "--endpoints CLIENT-URL"
                )
            case .noPort: ("add the client port, which is usually 2379", "--endpoints HOST:2379")
            case .unknownHost:
                ("correct the host name, or use an IP address", "--endpoints CLIENT-URL")
            }
        return Measurements.Gap(
            subject: origin, reason: error, step: step, next: .again(flags), isEssential: true)
    }
}
