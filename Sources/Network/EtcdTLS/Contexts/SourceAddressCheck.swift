//  Checks that a client's certificate is valid for the client's address. etcd requires this of
//  members, so that a stolen certificate is useless on another machine.

package import EtcdNet
import RuntimePosix

package struct SourceAddressCheck: Sendable {
    package enum Decision: Sendable, Hashable {
        case passed
        case rejected(String)
        /// The decision needs DNS. The caller must call `lookUp`.
        case undecided
    }

    /// The cached results of `lookUp`, by the client's address and the names in its certificate.
    package static let lookups = SharedLookups<[String], Decision>()

    package let certificate: X509Certificate
    /// The client's address without the port.
    package let source: String

    package init(certificate: X509Certificate, source: String) {
        self.certificate = certificate
        self.source = source
    }

    /// The decision without DNS. A certificate without names is valid for any address.
    package func decision() -> Decision {
        guard !certificate.addresses.isEmpty || !certificate.dnsNames.isEmpty else {
            return .passed
        }
        if !certificate.addresses.isEmpty {
            guard let rejection = certificate.rejection(of: source) else { return .passed }
            if certificate.dnsNames.isEmpty { return .rejected(rejection) }
        }
        return .undecided
    }

    /// Decides with the help of DNS, and blocks meanwhile. First looks up the names of the client's
    /// address, and then the addresses of the names in the certificate.
    package func lookUp() -> Decision {
        let names = certificate.dnsNames.filter { !$0.hasPrefix("*.") }
        let suffixes = certificate.dnsNames.filter { $0.hasPrefix("*.") }.map { $0.dropFirst() }
        let isNamed = AddressNames.names(of: source).contains { name in
            names.contains(name) || suffixes.contains { name.hasSuffix($0) }
        }
        if isNamed { return .passed }
        var reason = ""
        for name in names {
            switch HostAddresses.lookUp(name) {
            case .success(let found): if found.contains(source) { return .passed }
            case .failure(let failure): reason = " (\(failure))"
            }
        }
        let list = certificate.dnsNames.map { "\"\($0)\"" }.joined(separator: " ")
        return .rejected("tls: \"\(source)\" does not match any of DNSNames [\(list)]\(reason)")
    }
}
