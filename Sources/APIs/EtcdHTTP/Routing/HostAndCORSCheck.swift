//  The checks before every route of a client listener: the host check against DNS rebinding, and
//  cross-origin permissions (Protocol/http-v2.md 8).

import EtcdHTTPServer

import struct NIOHTTP1.HTTPHeaders

/// The accepted Host headers and web origins.
struct HostAndCORSCheck: Sendable {
    enum Decision {
        /// Serve the request; every response carries these fields.
        case serve([(String, String)])
        /// The host is unknown.
        case misdirected(host: String)
    }

    /// The accepted host names. If it is empty, all are accepted.
    private let hosts: Set<String>
    private let origins: CORSPolicy

    init(hosts: [String], origins: [String]) {
        self.hosts = hosts.contains("*") ? [] : Set(hosts)
        self.origins = CORSPolicy(origins)
    }

    func check(_ head: HTTPRequestHead) -> Decision {
        if !hosts.isEmpty, !head.connection.isTLS {
            let host = HostAndCORSCheck.hostname(of: head.headers.first(name: "host") ?? "")
            if !hosts.contains(host) { return .misdirected(host: host) }
        }
        return .serve(origins.fields(for: head))
    }

    /// Returns the host without its port, or the unchanged text if it has no valid port.
    static func hostname(of host: String) -> String {
        guard let colon = host.lastIndex(of: ":") else { return host }
        let name = host[..<colon]
        if name.hasPrefix("["), name.hasSuffix("]") { return String(name.dropFirst().dropLast()) }
        return name.contains(":") || name.contains("[") || name.contains("]") ? host : String(name)
    }

    /// etcd's error text, with instructions for the operator.
    static func misdirectedText(host: String) -> String {
        """

        etcd received your request, but the Host header was unrecognized.

        To fix this, choose one of the following options:
        - Enable TLS, then any HTTPS request will be allowed.
        - Add the hostname you want to use to the whitelist in settings.
          - e.g. etcd --host-whitelist "\(host)"

        This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

        """
    }
}
