//  Distributed tracing (`--enable-distributed-tracing`).

package struct TracingSettings: Sendable, Hashable {
    /// The OpenTelemetry collector that receives the spans. As in etcd, the connection does not use
    /// TLS.
    package let collector: ConfigURL
    package let serviceName: String
    /// The name of this member in traces; may be empty.
    package let instanceID: String
    /// The number of calls per million to trace, among those that their clients do not trace.
    package let samplesPerMillion: Int
}
