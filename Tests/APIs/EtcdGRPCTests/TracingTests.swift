//  Distributed tracing: which calls are sampled, and the bytes of their spans.

import EtcdNet
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Distributed tracing", .oneAtATime)
struct TracingTests {
    private static let parent = "00f067aa0ba902b7"
    private static let trace = "4bf92f3577b34da6a3ce929d0e0e4736"

    // MARK: Sampling

    @Test("A valid traceparent identifies the client's span")
    func traceparent() throws {
        let context = try #require(
            TraceContext(traceparent: "00-\(Self.trace)-\(Self.parent)-01"))
        #expect(context.traceID == 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736)
        #expect(context.spanID == 0x00f0_67aa_0ba9_02b7)
        #expect(context.isSampled)
        // A later version may have more parts and flags.
        let later = TraceContext(traceparent: "01-\(Self.trace)-\(Self.parent)-08-more")
        #expect(later?.isSampled == false)
        #expect(later?.flags == 0)
    }

    @Test(
        "An invalid traceparent is ignored",
        arguments: [
            "", "00", "00-\(trace)-\(parent)", "00-\(trace)-\(parent)-01-more",
            "00-\(trace)-\(parent)-08", "ff-\(trace)-\(parent)-01", "00-\(trace)-\(parent)-1",
            "00-\(trace.uppercased())-\(parent)-01", "00-\(trace)0-\(parent)-01",
            "00-00000000000000000000000000000000-\(parent)-01",
            "00-\(trace)-0000000000000000-01", "00-\(trace)-+0f067aa0ba902b7-01",
        ])
    func invalidTraceparent(text: String) {
        #expect(TraceContext(traceparent: text) == nil)
    }

    @Test("The rate is the share of IDs that are sampled")
    func samplingRate() {
        let limit: UInt64 = 1 << 63
        #expect(!TraceSampler(perMillion: 0).samples(0))
        #expect(TraceSampler(perMillion: 1_000_000).samples(.max))
        #expect(TraceSampler(perMillion: 500_000).samples(limit - 1))
        #expect(!TraceSampler(perMillion: 500_000).samples(limit))
    }

    // MARK: Spans

    private func hexadecimal(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    @Test("An operation has the bytes that etcd 3.7.1 sends")
    func operationBytes() throws {
        let request = CompactionRequest(revision: 2, physical: true)
        let operation = try #require(TracedOperation(request, isStreamed: false))
        let call = TraceContext(traceID: 12, spanID: 0x04bc_b566_05d2_11ea, flags: 1)
        var span = Span(
            name: operation.name, kind: .internal,
            context: TraceContext(traceID: 12, spanID: 0xc817_edf4_f4f8_0ec8, flags: 1),
            parent: call, startNanoseconds: 1_797_937_431_184_963_502,
            attributes: operation.attributes)
        span.events = [
            ("Send raft proposal", 1_797_937_431_184_981_055),
            ("Receive raft result", 1_797_937_431_193_064_967),
        ]
        let bytes = span.encoded(endNanoseconds: 1_797_937_431_198_849_306)
        #expect(
            hexadecimal(bytes) == """
                0a100000000000000000000000000000000c1208c817edf4f4f80ec8220804bcb56605d211ea2a0763\
                6f6d70616374300139ae77285a918ef318411a59fc5a918ef3184a110a0b69735f706879736963616c\
                120210014a090a03726576120218025a1d093fbc285a918ef318121253656e6420726166742070726f\
                706f73616c5a1e090716a45a918ef318121352656365697665207261667420726573756c747a008501\
                01010000
                """)
    }

    @Test("A failed call has the bytes that etcd 3.7.1 sends")
    func callBytes() {
        let span = Span(
            name: "etcdserverpb.KV/Put", kind: .server,
            context: TraceContext(traceID: 0x23, spanID: 0x8fe6_f122_9aa4_683b, flags: 1),
            parent: TraceContext(traceID: 0x23, spanID: 0x00f0_67aa_0ba9_02b7, flags: 1),
            startNanoseconds: 1_797_937_431_493_746_396,
            attributes: [
                ("rpc.method", .text("etcdserverpb.KV/Put")), ("rpc.system.name", .text("grpc")),
                ("server.address", .text("127.0.0.1")), ("server.port", .number(28_402)),
                ("rpc.response.status_code", .text("INTERNAL")),
            ])
        let bytes = span.encoded(
            endNanoseconds: 1_797_937_431_493_800_298,
            error: "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data"
        )
        #expect(
            hexadecimal(bytes) == """
                0a100000000000000000000000000000002312088fe6f1229aa4683b220800f067aa0ba902b72a1365\
                74636473657276657270622e4b562f507574300239dc1e906c918ef318416af1906c918ef3184a230a\
                0a7270632e6d6574686f6412150a136574636473657276657270622e4b562f5075744a190a0f727063\
                2e73797374656d2e6e616d6512060a04677270634a1d0a0e7365727665722e61646472657373120b0a\
                093132372e302e302e314a130a0b7365727665722e706f7274120418f2dd014a260a187270632e7265\
                73706f6e73652e7374617475735f636f6465120a0a08494e5445524e414c7a53124f677270633a2065\
                72726f7220756e6d61727368616c6c696e6720726571756573743a2070726f746f3a2063616e6e6f74\
                20706172736520696e76616c696420776972652d666f726d617420646174611802850101030000
                """)
    }

    @Test("A long key is shortened, and one that is not UTF-8 is repaired")
    func keys() {
        #expect(Span.Value.key(Bytes([0x61, 0xff])) == .text("a\u{fffd}"))
        let long = Bytes([UInt8](repeating: 0x61, count: 5_000))
        #expect(Span.Value.key(long) == .text(String(repeating: "a", count: 1_024)))
    }

    // MARK: Calls

    /// The number of spans after one call.
    private func spans(rate: Int, traceparent: String?) throws -> Int {
        let tracer = Tracer(samplesPerMillion: rate, clock: ManualClock())
        let put = MethodDescriptor.unary("etcdserverpb.KV", "Put") {
            (_: PutRequest, call: ServerCall<PutResponse>) in call.respond(PutResponse())
        }
        let client = try GRPCTestClient([put], tracer: tracer)
        _ = try client.call(
            "/etcdserverpb.KV/Put", [],
            fields: traceparent.map { [("traceparent", $0)] } ?? [])
        return tracer.batch().count
    }

    @Test("The client decides whether its call is traced, and the rate decides for others")
    func sampledCalls() throws {
        let client = "00-\(Self.trace)-\(Self.parent)-0"
        #expect(try spans(rate: 0, traceparent: client + "1") == 1)
        #expect(try spans(rate: 1_000_000, traceparent: client + "0") == 0)
        #expect(try spans(rate: 0, traceparent: nil) == 0)
        #expect(try spans(rate: 1_000_000, traceparent: nil) == 1)
        #expect(try spans(rate: 1_000_000, traceparent: "invalid") == 1)
    }

    @Test("Large spans stay within their share, and are sent before it is full")
    func share() async {
        let memory = MemoryShares(memoryBytes: 128 << 20)
        let tracer = Tracer(samplesPerMillion: 0, clock: ManualClock(), memory: memory)
        for _ in 1...2 {
            for _ in 0..<500 { tracer.add([UInt8](repeating: 7, count: 2_000)) }
            let batch = tracer.batch()
            #expect((memory.spanBytes / 4...memory.spanBytes / 2).contains(2_000 * batch.count))
            for await _ in tracer.wakeUps { break }
            tracer.remove(batch, isSent: true)
        }
    }

    @Test("Spans beyond the bound of the queue are dropped and counted")
    func fullQueue() {
        let tracer = Tracer(samplesPerMillion: 0, clock: ManualClock())
        for number in 0..<2_050 { tracer.add([UInt8(truncatingIfNeeded: number)]) }
        let first = tracer.batch()
        #expect(first.count == 512)
        tracer.remove(first, isSent: true)
        #expect(tracer.batch().first == [UInt8(truncatingIfNeeded: 512)])
        var text = MetricsText()
        tracer.write(into: &text)
        let page = String(decoding: text.bytes, as: UTF8.self)
        #expect(page.contains("\netcd_swift_trace_spans_sent_total 512\n"))
        #expect(page.contains("\netcd_swift_trace_spans_dropped_total 2\n"))
    }
}
