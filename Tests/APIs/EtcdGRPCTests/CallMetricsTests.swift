//  Counters of calls on the metrics page, with etcd's labels.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Call metrics", .oneAtATime)
struct CallMetricsTests {
    private static let methods: [MethodDescriptor] = [
        .unary("etcdserverpb.KV", "Put") { (_: PutRequest, call: ServerCall<PutResponse>) in
            call.respond(PutResponse())
        },
        .serverStreaming("etcdserverpb.KV", "RangeStream") {
            (_: RangeRequest, call: ServerCall<RangeStreamResponse>) in
            call.send(RangeStreamResponse())
            call.send(RangeStreamResponse())
            call.finish()
        },
    ]

    private func page(_ table: MethodRegistry) -> [Substring] {
        var text = MetricsText()
        table.write(into: &text)
        let bytes = text.bytes
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    }

    @Test("methods without calls have a zero for every code")
    func preregistered() throws {
        let client = try GRPCTestClient(Self.methods)
        let lines = page(client.table)
        let put = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 0"
        #expect(lines.contains { $0 == "grpc_server_started_total{" + put })
        let handled = lines.filter { $0.hasPrefix("grpc_server_handled_total{") }
        #expect(handled.count == 2 * 17)
        #expect(
            handled.contains { $0 == "grpc_server_handled_total{grpc_code=\"DataLoss\"," + put })
        #expect(!lines.contains { $0.contains("handling_seconds") })
    }

    @Test("calls, messages, bytes and client versions are counted")
    func counted() throws {
        let client = try GRPCTestClient(Self.methods)
        _ = try client.call("/etcdserverpb.KV/Put", [10, 1, 97])
        _ = try client.call("/etcdserverpb.KV/RangeStream", [10, 1, 97], stream: 3)
        for (stream, version) in [(5, "3.5.7"), (7, "a\"b")] {
            _ = try client.call(
                "/etcdserverpb.KV/Put", [], stream: stream,
                fields: [("client-api-version", version)])
        }
        let lines = page(client.table)
        let stream =
            "{grpc_method=\"RangeStream\",grpc_service=\"etcdserverpb.KV\","
            + "grpc_type=\"server_stream\"}"
        #expect(lines.contains { $0 == "grpc_server_msg_sent_total\(stream) 2" })
        #expect(lines.contains { $0 == "grpc_server_msg_received_total\(stream) 1" })
        #expect(lines.contains { $0 == "etcd_network_client_grpc_received_bytes_total 6" })
        let durations = lines.filter { $0.hasPrefix("etcd_server_request_duration_seconds_count") }
        #expect(durations.map { $0.suffix(29) } == ["{type=\"Put\",success=\"true\"} 3"])
        let calls = lines.filter { $0.hasPrefix("etcd_server_client_requests_total{") }
        #expect(
            calls.map { $0.dropFirst("etcd_server_client_requests_total".count) } == [
                "{client_api_version=\"3.5.7\",type=\"stream\"} 0",
                "{client_api_version=\"3.5.7\",type=\"unary\"} 1",
                "{client_api_version=\"a\\\"b\",type=\"stream\"} 0",
                "{client_api_version=\"a\\\"b\",type=\"unary\"} 1",
                "{client_api_version=\"unknown\",type=\"stream\"} 1",
                "{client_api_version=\"unknown\",type=\"unary\"} 1",
            ])
    }

    @Test("the number of client versions is limited")
    func versions() throws {
        let traffic = ClientTraffic()
        for number in 0..<100 { traffic.callStarted(version: "v\(number)", isStreaming: false) }
        var text = MetricsText()
        traffic.write(into: &text)
        let bytes = text.bytes
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        #expect(lines.filter { $0.contains("type=\"unary\"") }.count == 65)
        let rest = "{client_api_version=\"unknown\",type=\"unary\"} 36"
        #expect(lines.last?.hasSuffix(rest) == true)
    }
}
