//  Distributed tracing (`--enable-distributed-tracing`).

package struct TracingSettings: Sendable, Hashable {
    /// Where to send spans. Without TLS, as in etcd.
    package let collector: ConfigURL
    package let serviceName: String
    /// Empty for none.
    package let instanceID: String
    /// Sampled calls per million, of those whose clients do not trace them.
    package let samplesPerMillion: Int
}

extension ConfigValidation {
    private static let samplesMax: Int64 = 1_000_000

    /// Checks the settings of distributed tracing.
    ///
    /// - Returns: `nil` if it is disabled, or if a setting is invalid.
    mutating func tracingSettings() -> TracingSettings? {
        guard settings.flag("enable-distributed-tracing") else {
            for setting in Setting.tracing
            where settings.value(setting.name) != setting.standardValue {
                note(
                    .warning, setting.name,
                    "--\(setting.name) has no effect without --enable-distributed-tracing")
            }
            return nil
        }
        let rate = settings.signed("distributed-tracing-sampling-rate")
        if rate < 0 || rate > Self.samplesMax {
            let rule = rate < 0 ? "positive" : "less than \(Self.samplesMax)"
            // The text of etcd.
            error(
                "distributed-tracing-sampling-rate",
                "distributed tracing configurition is not valid: (tracing sampling rate must be "
                    + "\(rule))",
                corrections: [
                    settings.line(
                        "distributed-tracing-sampling-rate", rate < 0 ? "0" : "\(Self.samplesMax)")
                ])
            return nil
        }
        let address = settings.text("distributed-tracing-address")
        do throws(ValueError) {
            return TracingSettings(
                collector: try ConfigURL("http://\(address)"),
                serviceName: settings.text("distributed-tracing-service-name"),
                instanceID: settings.text("distributed-tracing-instance-id"),
                samplesPerMillion: Int(rate))
        } catch {
            doubt(
                "distributed-tracing-address",
                "--distributed-tracing-address \"\(address)\" must be \"host:port\"; "
                    + "tracing is off",
                corrections: [settings.line("distributed-tracing-address", "localhost:4317")])
            return nil
        }
    }
}
