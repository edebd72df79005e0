//  Tells the operator about certificates that expire, invalid files, and failed handshakes.

package import EtcdTLS
package import Logging
package import RuntimeCore
import RuntimePosix

/// The TLS metrics of a member or a proxy, and its warnings about expiry. Callable from any thread.
package final class TLSWatch: Sendable {
    private static let daySeconds: Int = 86_400
    private static let noticeSeconds: Int = 30 * daySeconds
    private static let checkInterval: Duration = .seconds(60)
    /// How many certificates of clients are reported, beginning with the first to expire.
    private static let clientsMax: Int = 10
    /// Longer revocation lists are not reported.
    private static let revocationsMax: Int = 1_000

    package let rejections: TLSRejectionLog
    private let logger: Logger
    private let contexts = Locked<[(side: String, context: TLSContext)]>([])
    private let clients: Locked<ClientCertificates>
    /// The certificates that the log has named, with the whole days that they had left.
    private let warned = Locked<[LoadedCertificate: Int]>([:])

    /// - Parameter countsShortLived: see `ClientCertificates`.
    package init(logger: Logger, countsShortLived: Bool = false) {
        clients = Locked(ClientCertificates(countsShortLived: countsShortLived))
        self.logger = logger
        rejections = TLSRejectionLog(logger: logger)
    }

    /// Watches a context for as long as this object exists.
    ///
    /// - Parameter side: the value of the label `side`, such as `client`.
    package func add(_ context: TLSContext, side: String) {
        let isFirst = contexts.withLock { contexts in
            contexts.append((side, context))
            return contexts.count == 1
        }
        warn()
        guard isFirst else { return }
        Task { [weak self] in
            while self != nil, (try? await Task.sleep(for: Self.checkInterval)) != nil {
                self?.warn()
            }
        }
    }

    /// Notes that a client has connected. Returns what to call when its connection has closed.
    func noteUse(of certificate: CertificateSummary) -> @Sendable () -> Void {
        let now = Self.now
        let isFirst = clients.withLock { $0.open(certificate, now: now) }
        if isFirst, certificate.notAfter - now < Self.noticeSeconds { Task { warn() } }
        return { [self] in clients.withLock { $0.close(certificate, now: Self.now) } }
    }

    private static var now: Int { Int(SystemClock().now().wall.unixNanoseconds / 1_000_000_000) }

    /// Returns the certificates that are in use on one side.
    private func certificates(_ side: String, _ context: TLSContext) -> [LoadedCertificate] {
        guard side == "client" else { return context.certificates() }
        let revoked = context.revokedSerials() ?? []
        let presented = clients.withLock { $0.inUse(now: Self.now) }
        return context.certificates()
            + presented.filter { !revoked.contains($0.serial) }.prefix(Self.clientsMax)
            .map(LoadedCertificate.init(ofClient:))
    }

    /// Logs each certificate that expires soon, or has expired, once a day.
    private func warn() {
        let now = Self.now
        var due: [LoadedCertificate: Int] = [:]
        for certificate in contexts.withLock({ $0 }).flatMap(certificates) {
            let left = certificate.notAfter - now
            guard left < Self.noticeSeconds else { continue }
            due[certificate] = left / Self.daySeconds - (left < 0 ? 1 : 0)
        }
        let before = warned.withLock { exchange(&$0, with: due) }
        for (certificate, days) in due where before[certificate] != days {
            logger.log(
                level: days < 0 ? .error : .warning,
                days < 0 ? "a TLS certificate has expired" : "a TLS certificate expires soon",
                metadata: [
                    "file": "\(certificate.file)", "name": "\(certificate.name)",
                    "not-after": "\(CivilDate(unixSeconds: certificate.notAfter).text())",
                    "advice": "renew it; see tls.md#rotate-certificates",
                ])
        }
    }

    package func write(into text: inout MetricsText) {
        var failing: [String: Double] = [:]
        var expiries: [String: Double] = [:]
        var failures: [String: Double] = [:]
        var revocations: [String: Double] = [:]
        var revoked: [String: Double] = [:]
        for (side, context) in contexts.withLock({ $0 }) {
            let label = "side=\"\(side)\""
            failing[label] = context.hasInvalidFiles() ? 1 : failing[label] ?? 0
            failures[label] = Double(rejections.count(side: side))
            if let serials = context.revokedSerials(), serials.count <= Self.revocationsMax {
                revocations[label] = Double(serials.count)
                for serial in serials { revoked["serial=\"\(serial)\",\(label)"] = 1 }
            }
            for certificate in certificates(side, context) {
                // The metrics need no credentials, so only the log names a user.
                let isOwn = certificate.file != LoadedCertificate.clientPlace
                let name = isOwn ? certificate.name : certificate.serial
                let labels =
                    "file=\"\(MetricsText.escaped(certificate.file))\","
                    + "name=\"\(MetricsText.escaped(name))\","
                    + "serial=\"\(certificate.serial)\",\(label)"
                expiries[labels] = min(expiries[labels] ?? .infinity, Double(certificate.notAfter))
            }
        }
        func samples(_ values: [String: Double]) -> [(labels: String, value: Double)] {
            values.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
        text.family(
            "etcd_swift_tls_reload_failing",
            "1 if a certificate, key, CA or revocation list cannot be loaded from its file.",
            type: "gauge", samples(failing))
        text.family(
            "etcd_swift_tls_certificate_expiry_timestamp_seconds",
            "When each certificate and CA that is in use expires.", type: "gauge", samples(expiries)
        )
        text.family(
            "etcd_swift_tls_revocations",
            "The entries of each revocation list; absent if it is invalid or has more than 1000.",
            type: "gauge", samples(revocations))
        text.family(
            "etcd_swift_tls_revoked", "1 for each of those entries.", type: "gauge",
            samples(revoked))
        text.family(
            "etcd_swift_tls_handshake_failures_total",
            "The TLS handshakes of incoming connections that have failed.", type: "counter",
            samples(failures))
    }
}
