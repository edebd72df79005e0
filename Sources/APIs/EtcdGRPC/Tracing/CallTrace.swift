//  The spans of one call.

import EtcdNet
import EtcdProto

/// The span of a sampled call and those of its operations. Confined to the call's event loop.
final class CallTrace {
    private let tracer: Tracer
    private var call: Span
    /// The span of the operation, in a call with a single request.
    private var operation: Span?
    /// The request, until its operation begins.
    var request: (any ProtobufMessage)?
    private let isStreamed: Bool

    init(_ tracer: Tracer, _ call: Span, isStreamed: Bool) {
        self.tracer = tracer
        self.call = call
        self.isStreamed = isStreamed
    }

    // MARK: Operations

    /// Called when the replica serves the request, which has passed all checks.
    func operationBegins() {
        guard let request else { return }
        self.request = nil
        operation = TracedOperation(request, isStreamed: isStreamed).map { begin($0) }
    }

    func proposed() {
        operationBegins()
        note("Send raft proposal")
    }

    func applied() { note("Receive raft result") }

    private func note(_ event: String) {
        let now = tracer.now
        if operation == nil {
            call.events.append((event, now))
        } else {
            operation?.events.append((event, now))
        }
    }

    /// Begins the span of an operation; pass it to `end`.
    func begin(_ operation: TracedOperation) -> Span {
        Span(
            name: operation.name, kind: .internal,
            context: TraceContext(
                traceID: call.context.traceID, spanID: Tracer.newID(), flags: call.context.flags),
            parent: call.context, startNanoseconds: tracer.now, attributes: operation.attributes)
    }

    func end(_ operation: Span) { tracer.add(operation.encoded(endNanoseconds: tracer.now)) }

    // MARK: End

    /// Ends the spans of the call. Call it once, with the status that the client receives.
    func end(_ status: GRPCStatus) {
        if let operation { end(operation) }
        call.attributes.append(("rpc.response.status_code", .text(status.code.canonicalName)))
        tracer.add(
            call.encoded(
                endNanoseconds: tracer.now,
                error: status.code.isServerError ? status.message : nil))
    }
}

extension GRPCStatus.Code {
    /// The name in gRPC's specification, such as `INVALID_ARGUMENT`.
    fileprivate var canonicalName: String {
        if self == .canceled { return "CANCELLED" }
        return "\(self)".reduce(into: "") { name, letter in
            if letter.isUppercase { name += "_" }
            name += letter.uppercased()
        }
    }

    /// Whether OpenTelemetry counts the status as an error of the server.
    fileprivate var isServerError: Bool {
        [.unknown, .deadlineExceeded, .unimplemented, .internal, .unavailable, .dataLoss]
            .contains(self)
    }
}
