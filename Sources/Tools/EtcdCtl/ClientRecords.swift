//  Endpoints from SRV records: `--discovery-srv`.

import EtcdDiscovery
import EtcdToolSupport

enum ClientRecords {
    /// Looks up the client endpoints of a domain. Returns those with TLS, or those without if none
    /// has TLS.
    ///
    /// - Parameter name: the suffix of the SRV service name; may be empty.
    static func endpoints(domain: String, name: String) async throws(ToolError) -> [String] {
        var found: [String] = []
        var failures: [String] = []
        for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")] {
            do throws(DiscoveryError) {
                let records = try await ServiceRecords.lookUp(
                    name.isEmpty ? service : "\(service)-\(name)", domain: domain)
                found += records.map { "\(scheme)://\($0.target):\($0.port)" }
            } catch {
                failures.append(error.description)
            }
        }
        if found.isEmpty {
            throw ToolError("dns lookup errors: \(failures.joined(separator: " and "))")
        }
        return found[0].hasPrefix("https://") ? secure(found) : found
    }

    /// Returns the endpoints with TLS, and prints a warning about each endpoint without.
    static func secure(_ endpoints: [String]) -> [String] {
        endpoints.filter { endpoint in
            let isSecure = !endpoint.hasPrefix("http://")
            if !isSecure {
                ToolOutput.writeError("ignoring discovered insecure endpoint \"\(endpoint)\"\n")
            }
            return isSecure
        }
    }
}
