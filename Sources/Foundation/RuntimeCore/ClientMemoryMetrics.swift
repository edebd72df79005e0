//  Metrics of the memory that clients occupy. They have no label for the client's address, because
//  the number of addresses is unbounded. A log message names each client that exceeds a limit.

extension ClientMemoryMonitor {
    package func write(into text: inout MetricsText) {
        let kinds = ClientMemory.Kind.allCases.map {
            (labels: "kind=\"\($0.rawValue)\"", figures: figures(of: $0))
        }
        text.family(
            "etcd_swift_client_memory_max_bytes",
            "The most memory that the member has held for one client connection.", type: "gauge",
            kinds.map { ($0.labels, Double($0.figures.largest)) })
        text.family(
            "etcd_swift_client_memory_exceeded_total",
            "How often a client connection has exceeded its share of memory.", type: "counter",
            kinds.map { ($0.labels, Double($0.figures.exceeded)) })
    }
}
