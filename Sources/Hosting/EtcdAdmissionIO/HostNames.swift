//  Resolves host names. These calls may wait for a name server.

import EtcdConfig
import Logging
import RuntimePosix

/// Compares peer URLs by their IP addresses instead of their host names.
enum HostNames {
    /// Resolves the hosts of URLs, and retries those without an address every second, for up to 30
    /// seconds as etcd does.
    ///
    /// - Returns: a function that compares two of the URLs by address.
    static func comparison(
        of urls: [String], logger: Logger, pause: Duration = .seconds(1),
        resolve: (String) -> [String] = HostAddresses.resolve
    ) async -> @Sendable (String, String) -> Bool {
        let hosts = urls.compactMap { try? ConfigURL($0) }.filter(\.hostNeedsAddress).map(\.host)
        var addresses: [String: [String]] = [:]
        for attempt in 0..<30 {
            let missing = Set(hosts).filter { addresses[$0] == nil }.sorted()
            if missing.isEmpty { break }
            if attempt > 0 {
                logger.warning(
                    "failed to resolve URL Host",
                    metadata: ["host": "\(missing[0])", "retry-interval": "\(pause)"])
                guard (try? await Task.sleep(for: pause)) != nil else { break }
            }
            for host in missing {
                let found = resolve(host)
                if !found.isEmpty { addresses[host] = found }
            }
        }
        let known = addresses
        return { left, right in
            guard let a = try? ConfigURL(left), let b = try? ConfigURL(right) else {
                return left == right
            }
            return a.isSamePlace(as: b) { known[$0] ?? [] }
        }
    }
}
