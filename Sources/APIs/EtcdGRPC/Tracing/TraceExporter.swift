//  Sends the spans of calls to a collector, with OpenTelemetry's protocol over gRPC.

import EtcdClient
import EtcdNet
import EtcdProto
package import EtcdTLS
package import Logging
package import NIOCore
import RuntimeCore

/// Sends spans to the collector every five seconds, and earlier when there are many. Calls never
/// wait for it. If the collector is unreachable, the spans are sent again later, as long as their
/// queue has room.
package actor TraceExporter {
    private static let export = RemoteMethod(
        "opentelemetry.proto.collector.trace.v1.TraceService", "Export")
    private static let pause = Duration.seconds(5)
    private static let timeout = TimeAmount.seconds(10)
    /// The timeout for the last spans, when the program ends.
    private static let lastTimeout = TimeAmount.seconds(2)

    private let tracer: Tracer
    private let service: TracedService
    private let client: Client
    private let address: String
    private let logger: Logger
    private var hasFailed = false

    /// - Parameter collector: its URL, such as `http://localhost:4317`.
    package init(
        _ tracer: Tracer, service: TracedService, collector: String, loop: any EventLoop,
        logger: Logger
    ) throws(TLSError) {
        self.tracer = tracer
        self.logger = logger
        address = collector
        client = try Client(ClientSettings(endpoints: [address]), loop: loop)
        self.service = service
    }

    /// Returns when the calling task is cancelled.
    package func run() async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { [tracer] in
                while !Task.isCancelled {
                    try? await Task.sleep(for: Self.pause)
                    tracer.sendSoon()
                }
            }
            for await _ in tracer.wakeUps { await send(timeout: Self.timeout) }
            group.cancelAll()
        }
    }

    /// Sends the last spans. Call after `run` has returned.
    package func finish() async {
        await send(timeout: Self.lastTimeout)
        client.close()
    }

    /// Sends all spans, or as many as the collector accepts.
    private func send(timeout: TimeAmount) async {
        while true {
            let batch = tracer.batch()
            if batch.isEmpty { return }
            do throws(GRPCStatus) {
                _ = try await client.call(
                    Self.export, OpaqueMessage(Bytes(service.request(batch))),
                    as: OpaqueMessage.self, options: CallOptions(deadline: .now() + timeout))
                tracer.remove(batch, isSent: true)
                if hasFailed { logger.info("sending traces again", metadata: metadata) }
                hasFailed = false
            } catch {
                if Task.isCancelled { return }
                if !hasFailed {
                    logger.warning(
                        "cannot send traces",
                        metadata: metadata.merging(["error": "\(error)"]) { old, _ in old })
                }
                hasFailed = true
                if error.allowsResending { return }
                tracer.remove(batch, isSent: false)
            }
        }
    }

    private var metadata: Logger.Metadata { ["address": "\(address)"] }
}

extension GRPCStatus {
    /// Whether OTLP allows to send the same spans again.
    fileprivate var allowsResending: Bool {
        [
            .canceled, .deadlineExceeded, .resourceExhausted, .aborted, .outOfRange, .unavailable,
            .dataLoss,
        ].contains(code)
    }
}
