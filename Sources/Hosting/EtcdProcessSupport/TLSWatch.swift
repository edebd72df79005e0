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

    package let rejections: TLSRejectionLog
    private let logger: Logger
    private let contexts = Locked<[(side: String, context: TLSContext)]>([])
    /// The certificates that the log has named, with the whole days that they had left.
    private let warned = Locked<[LoadedCertificate: Int]>([:])

    package init(logger: Logger) {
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

    /// Logs each certificate that expires soon, or has expired, once a day.
    private func warn() {
        let now = CivilDate(SystemClock().now().wall).unixSeconds
        var due: [LoadedCertificate: Int] = [:]
        for certificate in contexts.withLock({ $0 }).flatMap({ $0.context.certificates() }) {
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
        for (side, context) in contexts.withLock({ $0 }) {
            let label = "side=\"\(side)\""
            failing[label] = context.hasInvalidFiles() ? 1 : failing[label] ?? 0
            failures[label] = Double(rejections.count(side: side))
            for certificate in context.certificates() {
                let labels =
                    "file=\"\(MetricsText.escaped(certificate.file))\","
                    + "name=\"\(MetricsText.escaped(certificate.name))\","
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
            "etcd_swift_tls_handshake_failures_total",
            "The TLS handshakes of incoming connections that have failed.", type: "counter",
            samples(failures))
    }
}
