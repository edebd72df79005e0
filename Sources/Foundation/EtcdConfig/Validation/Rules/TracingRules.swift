//  Rules for distributed tracing.

import CommandLineParser

struct TracingRules {
    private static let samplesMax: Int64 = 1_000_000

    let settings: Settings
    let findings: ConfigDiagnostics

    /// Returns `nil` if tracing is disabled, or if a setting is invalid.
    func check() -> TracingSettings? {
        guard settings.flag("enable-distributed-tracing") else {
            for setting in Setting.tracing
            where settings.value(setting.name) != setting.standardValue {
                findings.note(
                    .warning, setting.name,
                    "--\(setting.name) has no effect without --enable-distributed-tracing")
            }
            return nil
        }
        let rate = settings.signed("distributed-tracing-sampling-rate")
        if rate < 0 || rate > Self.samplesMax {
            let rule = rate < 0 ? "positive" : "less than \(Self.samplesMax)"
            // The text of etcd.
            findings.error(
                "distributed-tracing-sampling-rate",
                "distributed tracing configurition is not valid: (tracing sampling rate must be "
                    + "\(rule))", suggesting: rate < 0 ? "0" : "\(Self.samplesMax)")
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
            findings.warning(
                "distributed-tracing-address",
                "--distributed-tracing-address \"\(address)\" must be \"host:port\"; "
                    + "tracing is off", suggesting: "localhost:4317")
            return nil
        }
    }
}
