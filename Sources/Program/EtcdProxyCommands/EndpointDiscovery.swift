//  Finds the members of a cluster by DNS, for `gateway` and `grpc-proxy`.

import CommandLineParser
import EtcdDiscovery
import EtcdProxy
import Logging

struct EndpointDiscovery: Sendable {
    /// The domain whose SRV records are looked up; empty turns DNS discovery off.
    let domain: String
    /// The suffix of the SRV service name, as in `_etcd-client-NAME._tcp`; may be empty.
    let name: String
    /// Whether to accept all discovered endpoints, also those without TLS, without connecting to
    /// them first.
    let isInsecure: Bool
    /// The path of a PEM file with the CAs that sign the endpoints' certificates; may be empty.
    let trustedCAFile: String

    /// Returns the discovered endpoints. Unless `isInsecure` is set, skips those without TLS and
    /// those that fail a test connection.
    func find(_ logger: Logger) async throws(ValueError) -> [(
        target: GatewayTarget, isSecure: Bool
    )] {
        if domain.isEmpty { return [] }
        let found = try await records()
        logger.info(
            "discovered cluster with SRV",
            metadata: [
                "srv": "\(domain)",
                "endpoints": .array(found.map { .string($0.target.address) }),
            ])
        if isInsecure { return found }
        let check = GatewayTargetCheck(trustedCAFile: trustedCAFile)
        var usable: [(GatewayTarget, Bool)] = []
        for (target, isSecure) in found {
            let problem =
                isSecure ? await check.problem(with: target) : "\(target.address) is insecure"
            if let problem {
                logger.warning(
                    "skipped a discovered endpoint",
                    metadata: ["address": "\(target.address)", "error": "\(problem)"])
            } else {
                usable.append((target, isSecure))
            }
        }
        logger.info(
            "using discovered endpoints",
            metadata: ["endpoints": .array(usable.map { .string($0.0.address) })])
        return usable
    }

    /// Returns the secure targets of `_etcd-client-ssl[-NAME]._tcp.DOMAIN` and the insecure ones of
    /// `_etcd-client[-NAME]._tcp.DOMAIN`.
    private func records() async throws(ValueError) -> [(target: GatewayTarget, isSecure: Bool)] {
        var found: [(GatewayTarget, Bool)] = []
        var problems: [String] = []
        for (service, isSecure) in [("etcd-client-ssl", true), ("etcd-client", false)] {
            do throws(DiscoveryError) {
                let records = try await ServiceRecords.lookUp(
                    name.isEmpty ? service : "\(service)-\(name)", domain: domain)
                found += records.map { (GatewayTarget($0), isSecure) }
            } catch {
                problems.append(error.description)
            }
        }
        if found.isEmpty {
            throw ValueError("dns lookup errors: \(problems.joined(separator: " and "))")
        }
        return found
    }
}

extension GatewayTarget {
    fileprivate init(_ record: ServiceRecord) {
        self.init(
            host: record.target, port: record.port, priority: UInt16(clamping: record.priority),
            weight: UInt16(clamping: record.weight))
    }
}
