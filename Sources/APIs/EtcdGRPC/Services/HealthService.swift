//  gRPC's health checking protocol, for load balancers and probes. It has one service, named by the
//  empty string.

import EtcdNet
package import EtcdProto
package import EtcdRequests
import EtcdStateMachine
package import Logging
import NIOCore
import RuntimeCore

/// Requests the health of a service.
package struct HealthCheckRequest: ProtobufMessage {
    package static let messageName = "grpc.health.v1.HealthCheckRequest"

    package var service = ""

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "service", &service)
    }
}

struct HealthCheckResponse: ProtobufMessage {
    static let messageName = "grpc.health.v1.HealthCheckResponse"

    struct ServingStatus: OpenEnum {
        static let enumName = "grpc.health.v1.HealthCheckResponse.ServingStatus"
        static let unknown = Self(rawValue: 0)
        static let serving = Self(rawValue: 1)
        static let notServing = Self(rawValue: 2)
        static let serviceUnknown = Self(rawValue: 3)
        static let names = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"]

        let rawValue: Int32
        init(rawValue: Int32) { self.rawValue = rawValue }
    }

    var status = ServingStatus.unknown

    init() {}
    init(status: ServingStatus) { self.status = status }

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "status", &status)
    }
}

struct HealthListRequest: ProtobufMessage {
    static let messageName = "grpc.health.v1.HealthListRequest"

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// The health of all services. On the wire, a map is a list of its entries.
struct HealthListResponse: ProtobufMessage {
    static let messageName = "grpc.health.v1.HealthListResponse"

    struct Entry: ProtobufMessage {
        static let messageName = "grpc.health.v1.HealthListResponse.StatusesEntry"

        var key = ""
        var value: HealthCheckResponse?

        mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
            visitor.field(1, "key", &key)
            visitor.field(2, "value", &value)
        }
    }

    var statuses: [Entry] = []

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "statuses", &statuses)
    }
}

/// The member's health for gRPC clients. Callable from any thread.
package final class HealthService: Sendable {
    /// The independent causes for which the member reports NOT_SERVING.
    enum Cause {
        case defragmentation, writes
    }

    private static let checkMilliseconds = 500

    private struct State {
        /// Why clients should not use this member.
        var faults: [Cause: String] = [:]
        var isServing: Bool { faults.isEmpty }
        /// Whether the client ports are open. Tools connect as soon as the log says SERVING.
        var acceptsClients = false
        var nextWatcher = 0
        var watchers: [Int: NIOLoopBound<ServerCall<HealthCheckResponse>>] = [:]
    }

    private let state = Locked(State())

    package init() {}

    package var methods: [MethodDescriptor] {
        let name = "grpc.health.v1.Health"
        var methods: [MethodDescriptor] = [
            .unary(name, "Check", body: check), .unary(name, "List", body: list),
            .serverStreaming(name, "Watch", body: watch),
        ]
        for index in methods.indices { methods[index].isForLearners = true }
        return methods
    }

    /// Reports NOT_SERVING while the member defragments its database.
    package func followDefragmentation(of handler: RequestHandler, logger: Logger) {
        handler.v3.metrics.defragmentsNow.observe { isDefragmenting in
            self.set(isDefragmenting ? "defrag is active" : nil, for: .defragmentation, logger)
        }
    }

    /// Reports NOT_SERVING while the member cannot apply writes, or its keys may be wrong. Runs
    /// until the task is cancelled.
    package func followWrites(of handler: RequestHandler, logger: Logger) async {
        repeat {
            set(handler.writeFault ?? handler.dataFault, for: .writes, logger)
        } while (try? await Task.sleep(for: .milliseconds(Self.checkMilliseconds))) != nil
    }

    /// Logs the first status. Call it when the client ports are open.
    package func announce(_ logger: Logger) {
        let fault = state.withLock { state in
            state.acceptsClients = true
            return state.faults.values.first
        }
        logStatus(fault: fault, logger)
    }

    /// Sets or removes a fault. Logs a change of the status, and notifies watchers of it.
    func set(_ fault: String?, for cause: Cause, _ logger: Logger) {
        let (wasServing, isServing, acceptsClients, watchers) = state.withLock { state in
            let wasServing = state.isServing
            state.faults[cause] = fault
            return (wasServing, state.isServing, state.acceptsClients, Array(state.watchers.values))
        }
        if isServing == wasServing { return }
        if acceptsClients { logStatus(fault: fault, logger) }
        let response = HealthCheckResponse(status: isServing ? .serving : .notServing)
        for watcher in watchers {
            watcher.eventLoop.execute { watcher.value.send(response) }
        }
    }

    private func logStatus(fault: String?, _ logger: Logger) {
        var metadata: Logger.Metadata = [
            "service": "", "status": fault == nil ? "SERVING" : "NOT_SERVING",
        ]
        metadata["reason"] = fault.map { .string($0) }
        logger.log(
            level: fault == nil ? .info : .warning, "grpc service status changed",
            metadata: metadata)
    }

    private var status: HealthCheckResponse.ServingStatus {
        state.withLock { $0.isServing ? .serving : .notServing }
    }

    @Sendable private func check(
        _ request: HealthCheckRequest, _ call: ServerCall<HealthCheckResponse>
    ) {
        guard request.service.isEmpty else {
            return call.fail(GRPCStatus(.notFound, "unknown service"))
        }
        call.respond(HealthCheckResponse(status: status))
    }

    @Sendable private func list(_: HealthListRequest, _ call: ServerCall<HealthListResponse>) {
        call.respond(HealthListResponse(statuses: [.init(value: .init(status: status))]))
    }

    /// Sends the status and its changes until the client disconnects.
    @Sendable private func watch(
        _ request: HealthCheckRequest, _ call: ServerCall<HealthCheckResponse>
    ) {
        call.lastsUntilStop()
        call.endsWithStall = false
        guard request.service.isEmpty else {
            return call.send(HealthCheckResponse(status: .serviceUnknown))
        }
        let bound = NIOLoopBound(call, eventLoop: call.eventLoop)
        let (number, isServing) = state.withLock { state in
            state.nextWatcher += 1
            state.watchers[state.nextWatcher] = bound
            return (state.nextWatcher, state.isServing)
        }
        call.onClose = { self.state.withLock { $0.watchers[number] = nil } }
        call.send(HealthCheckResponse(status: isServing ? .serving : .notServing))
    }
}
