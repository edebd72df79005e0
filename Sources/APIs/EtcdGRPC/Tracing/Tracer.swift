//  Samples calls for distributed tracing, and keeps their ended spans until they are sent to a
//  collector.

import EtcdHTTPServer
import Protobuf
package import RuntimeCore

/// Samples calls and queues their ended spans. Shared by all event loops. A single task takes the
/// spans from the queue.
package final class Tracer: Sendable {
    private let sampler: TraceSampler
    private let clock: any Clock
    /// Encoded spans, at most `Limits.spanQueueMax`, and their memory, at most `bytesMax`.
    private let ended = Locked<(spans: [[UInt8]], bytes: Int)>(([], 0))
    private let bytesMax: Int
    private let sent = Counter()
    private let dropped = Counter()
    /// Yields when there are enough spans for a batch.
    package let wakeUps: AsyncStream<Void>
    private let wakeUp: AsyncStream<Void>.Continuation

    /// - Parameter rate: how many calls per million are sampled. It applies only to calls without a
    ///   trace context from the client.
    package init(samplesPerMillion rate: Int, clock: any Clock, memory: MemoryShares = .unlimited) {
        // The request to the collector copies the spans.
        bytesMax = memory.spanBytes / 2
        sampler = TraceSampler(perMillion: rate)
        self.clock = clock
        (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    var now: Int64 { clock.now().wall.unixNanoseconds }

    static func newID() -> UInt64 { .random(in: 1 ... .max) }

    // MARK: Calls

    /// Begins the trace of a call, or returns `nil` if the call is not sampled. If the client has
    /// sent a trace context, its decision about sampling applies.
    func begin(_ method: MethodDescriptor, _ metadata: CallMetadata) -> CallTrace? {
        let parent = metadata.traceparent.flatMap { TraceContext(traceparent: $0) }
        let context: TraceContext
        if let parent {
            guard parent.isSampled else { return nil }
            context = TraceContext(
                traceID: parent.traceID, spanID: Tracer.newID(), flags: parent.flags)
        } else {
            if sampler.isOff { return nil }
            let id = Tracer.newID()
            guard sampler.samples(id) else { return nil }
            context = TraceContext(
                traceID: UInt128(Tracer.newID()) << 64 | UInt128(id), spanID: Tracer.newID(),
                flags: TraceContext.sampled)
        }
        let name = String(method.path.dropFirst())
        let span = Span(
            name: name, kind: .server, context: context, parent: parent, startNanoseconds: now,
            attributes: [("rpc.method", .text(name)), ("rpc.system.name", .text("grpc"))]
                + Tracer.server(metadata.connection))
        return CallTrace(self, span, isStreamed: method.isStreaming)
    }

    private static func server(_ connection: ConnectionInfo) -> Span.Attributes {
        let address = connection.localAddress
        guard let colon = address.lastIndex(of: ":"),
            let port = UInt16(address[address.index(after: colon)...])
        else { return [("server.address", .text(address))] }
        let host = address[..<colon].drop { $0 == "[" }.prefix { $0 != "]" }
        return [("server.address", .text(String(host))), ("server.port", .number(Int64(port)))]
    }

    /// Queues an ended span, or drops it if the queue is full.
    func add(_ span: [UInt8]) {
        let fillsBatch = ended.withLock { ended -> Bool? in
            let before = ended.bytes
            guard ended.spans.count < Limits.spanQueueMax, before + span.capacity <= bytesMax else {
                return nil
            }
            ended.spans.append(span)
            ended.bytes += span.capacity
            return ended.spans.count == Limits.spanBatchMax
                || before < bytesMax / 4 && ended.bytes >= bytesMax / 4
        }
        if fillsBatch == nil { dropped.add() }
        if fillsBatch == true { wakeUp.yield() }
    }

    // MARK: Batches

    /// Wakes the task that sends the spans, even if no batch is full.
    package func sendSoon() { wakeUp.yield() }

    /// The oldest spans; empty if there are none.
    package func batch() -> [[UInt8]] {
        ended.withLock { Array($0.spans.prefix(Limits.spanBatchMax)) }
    }

    /// Removes the spans of a batch.
    ///
    /// - Parameter isSent: whether the collector has accepted them.
    package func remove(_ batch: [[UInt8]], isSent: Bool) {
        ended.withLock { ended in
            ended.bytes -= ended.spans.prefix(batch.count).reduce(0) { $0 + $1.capacity }
            ended.spans.removeFirst(batch.count)
        }
        (isSent ? sent : dropped).add(UInt64(batch.count))
    }

    package func write(into text: inout MetricsText) {
        text.counter(
            "etcd_swift_trace_spans_sent_total", "Spans that the collector has accepted.",
            sent.total)
        text.counter(
            "etcd_swift_trace_spans_dropped_total",
            "Spans that could not be sent to the collector in time, or that it has rejected.",
            dropped.total)
    }
}

/// The service that the spans of a member belong to.
package struct TracedService: Sendable {
    private let attributes: Span.Attributes
    private let version: String

    /// - Parameter instance: the ID of the service instance; empty for none.
    package init(name: String, instance: String, version: String) {
        var attributes: Span.Attributes = [("service.name", .text(name))]
        if !instance.isEmpty { attributes.insert(("service.instance.id", .text(instance)), at: 0) }
        self.attributes = attributes
        self.version = version
    }

    /// Encodes OTLP's `ExportTraceServiceRequest`.
    package func request(_ spans: [[UInt8]]) -> [UInt8] {
        var output: [UInt8] = []
        output.appendMessage(1) { resourceSpans in
            resourceSpans.appendMessage(1) { $0.append(attributes, as: 1) }
            resourceSpans.appendMessage(2) { scopeSpans in
                scopeSpans.appendMessage(1) { scope in
                    scope.appendField(1, "etcd-swift")
                    scope.appendField(2, version)
                }
                for span in spans {
                    scopeSpans.appendHeader(2, count: span.count)
                    scopeSpans += span
                }
            }
        }
        return output
    }
}
