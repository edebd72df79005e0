//  Distributed tracing (`--enable-distributed-tracing`).

package struct TracingSettings: Sendable, Hashable {
    /// The OpenTelemetry collector that receives the spans. As in etcd, the connection does not use
    /// TLS.
    package let collector: ConfigURL
    package let serviceName: String
    /// The name of this member in traces; may be empty.
    package let instanceID: String
    /// How many calls out of a million the member traces. This rate applies only to calls that the
    /// client is not already tracing.
    package let samplesPerMillion: Int
}
