//  Queries the system's name servers for SRV records.

import CResolver
import NIOPosix

/// An SRV record.
package struct ServiceRecord: Sendable, Hashable {
    package let priority: Int
    package let weight: Int
    package let port: UInt16
    /// The host name, without the trailing dot.
    package let target: String

    package init(priority: Int, weight: Int, port: UInt16, target: String) {
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target
    }
}

package enum ServiceRecords {
    private static let maxResponseBytes = 64 << 10

    /// Returns the records of `_service._tcp.domain`, preferred ones first. Runs on a thread of the
    /// pool, with the timeouts of /etc/resolv.conf.
    ///
    /// - Parameter service: without the leading underscore.
    package static func lookUp(_ service: String, domain: String) async throws(DiscoveryError)
        -> [ServiceRecord]
    {
        do {
            return try await NIOThreadPool.singleton.runIfActive { try resolve(service, domain) }
        } catch {
            throw error as? DiscoveryError ?? DiscoveryError("\(error)")
        }
    }

    private static func resolve(_ service: String, _ domain: String) throws(DiscoveryError)
        -> [ServiceRecord]
    {
        let name = "_\(service)._tcp.\(domain)"
        var response = [UInt8](repeating: 0, count: maxResponseBytes)
        var failure: Int32 = 0
        var server = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        let length = resolver_ask(
            name, Int32(ns_t_srv.rawValue), &response, Int32(response.count), &failure, &server)
        if length < 0 {
            let place = server.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
            let requested = place.isEmpty ? "" : " on \(String(decoding: place, as: UTF8.self)):53"
            throw DiscoveryError("lookup \(name)\(requested): \(reason(failure))")
        }
        let records = parse(Array(response.prefix(Int(length))))
        if records.isEmpty { throw DiscoveryError("lookup \(name): no such host") }
        return records
    }

    /// The error texts of Go's resolver.
    private static func reason(_ failure: Int32) -> String {
        switch failure {
        case HOST_NOT_FOUND, NO_DATA: "no such host"
        case TRY_AGAIN: "server misbehaving, or no response in time"
        default: "server misbehaving"
        }
    }

    /// Parses the SRV records of a DNS response, and sorts them by priority, then by weight. Skips
    /// invalid records.
    package static func parse(_ response: [UInt8]) -> [ServiceRecord] {
        var records: [ServiceRecord] = []
        var target = [CChar](repeating: 0, count: Int(NS_MAXDNAME))
        for number in 0..<Int32(UInt16.max) {
            var priority: Int32 = 0
            var weight: Int32 = 0
            var port: Int32 = 0
            let kind = resolver_srv(
                response, Int32(response.count), number, &priority, &weight, &port, &target)
            if kind < 0 { break }
            if kind == 0 { continue }
            var name = String(
                decoding: target.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) },
                as: UTF8.self)
            if name.hasSuffix(".") { name.removeLast() }
            records.append(
                ServiceRecord(
                    priority: Int(priority), weight: Int(weight),
                    port: UInt16(truncatingIfNeeded: port), target: name))
        }
        return records.sorted { ($0.priority, -$0.weight) < ($1.priority, -$1.weight) }
    }
}
