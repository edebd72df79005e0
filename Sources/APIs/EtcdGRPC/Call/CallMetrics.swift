//  The counters of all methods, with the names of go-grpc-prometheus (Protocol/operations.md 1.5).
//  Every method is listed from the start, so that rates work from the first scrape.

import EtcdNet
package import RuntimeCore

extension MethodRegistry {
    package func write(into text: inout MetricsText) {
        text.family(
            "grpc_server_handled_total",
            "Total number of RPCs completed on the server, regardless of success or failure.",
            type: "counter", handled())
        let plain = endpoints.map { ($0.labels, $0.counters) }
        text.family(
            "grpc_server_msg_received_total",
            "Total number of RPC stream messages received on the server.", type: "counter",
            plain.map { ($0, Double($1.receivedMessages)) })
        text.family(
            "grpc_server_msg_sent_total",
            "Total number of gRPC stream messages sent by the server.", type: "counter",
            plain.map { ($0, Double($1.sentMessages)) })
        text.family(
            "grpc_server_started_total", "Total number of RPCs started on the server.",
            type: "counter", plain.map { ($0, Double($1.startedCalls)) })
        let measured = plain.compactMap { labels, counters in
            counters.durations.map { (labels, $0) }
        }
        if !measured.isEmpty {
            text.histogram(
                "grpc_server_handling_seconds",
                "Histogram of response latency (seconds) of gRPC that had been application-level "
                    + "handled by the server.", measured)
        }
        let requests = endpoints.flatMap { endpoint in
            [endpoint.requests, endpoint.reads].compactMap(\.self).flatMap(\.histograms)
        }
        if !requests.isEmpty {
            text.histogram(
                "etcd_server_request_duration_seconds",
                "Response latency distribution in seconds for each type.", requests)
        }
        traffic.write(into: &text)
        tracer?.write(into: &text)
        text.family(
            "etcd_network_server_stream_failures_total",
            "The total number of stream failures from the local server.", type: "counter",
            streamFailures)
    }

    private var streamFailures: [(labels: String, value: Double)] {
        let apis = [("Watch", "watch"), ("LeaseKeepAlive", "lease-keepalive")]
        return apis.flatMap { name, api in
            let counters = endpoints.first { $0.method.name == name }?.counters
            return [
                ("Type=\"receive\",API=\"\(api)\"", Double(counters?.unreadableMessages ?? 0)),
                ("Type=\"send\",API=\"\(api)\"", Double(counters?.unsentMessages ?? 0)),
            ]
        }
    }

    private func handled() -> [(labels: String, value: Double)] {
        let codes = GRPCStatus.Code.allCases.map { ($0, "grpc_code=\"\($0.name)\",") }
        return endpoints.flatMap { endpoint in
            let labels = endpoint.labels
            return codes.map { ($1 + labels, Double(endpoint.counters.endedCalls($0))) }
        }
    }
}

extension RegisteredMethod {
    fileprivate var labels: String {
        let type =
            switch method.kind {
            case .unary: "unary"
            case .serverStreaming: "server_stream"
            case .bidirectional: "bidi_stream"
            }
        return "grpc_method=\"\(method.name)\",grpc_service=\"\(method.service)\","
            + "grpc_type=\"\(type)\""
    }
}
