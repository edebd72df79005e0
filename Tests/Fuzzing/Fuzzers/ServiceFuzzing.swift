//  All methods of the v3 API on a complete member: any number of calls with any messages, and a
//  disconnect at the end.

import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import LoneMember
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import Simulator
import TestSupport

@testable import EtcdGRPC

/// A member without peers.
private struct NoRelay: QueryRelay, PromotionRelay {
    func send(_ query: PeerQuery, on eventLoop: any EventLoop) -> EventLoopFuture<PeerResponse> {
        eventLoop.makeFailedFuture(ServerError.noLeader)
    }

    func promote(_ member: MemberID, leader: [String], token: String?, on loop: any EventLoop)
        -> EventLoopFuture<[Member]>
    {
        loop.makeFailedFuture(ServerError.noLeader)
    }
}

/// The client's side of one call.
private final class AnyWire: CallTransport {
    var client: (any CallTransportDelegate)?
    var requestStream: (any RequestStream)?
    private(set) var isOpen = true
    private(set) var isWritable = true
    private var isHeld = false

    func send<Message: ProtobufMessage>(_ message: Message) {
        guard isOpen else { return }
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        promise((try? Message.decode(Bytes(bytes))) != nil, "an response that cannot be read")
    }

    func send<Message: ProtobufMessage>(
        _ type: Message.Type, size: Int, _ write: (inout [UInt8]) -> Void
    ) {
        guard isOpen else { return }
        var bytes: [UInt8] = []
        write(&bytes)
        promise(bytes.count == size, "an response of another size than stated")
        promise((try? Message.decode(Bytes(bytes))) != nil, "an response that cannot be read")
    }

    func send(_ response: EventsResponse) {
        let bytes = Bytes(response.encoded())
        promise((try? WatchResponse.decode(bytes)) != nil, "a response that cannot be read")
    }

    func finish() { end() }

    func fail(_ status: GRPCStatus) { end() }

    func holdRequests() { isHeld = true }
    func resumeRequests() { isHeld = false }

    var takesRequests: Bool { isOpen && !isHeld }

    func turn(writable: Bool) {
        guard isOpen, isWritable != writable else { return }
        isWritable = writable
        if writable { client?.transportBecameWritable() }
    }

    /// Disconnects the client.
    func hangUp() {
        guard isOpen else { return }
        let client = client
        end()
        client?.transportClosed()
    }

    private func end() {
        isOpen = false
        client = nil
        requestStream = nil
    }
}

/// A member and its clients, controlled by the input.
private final class ServiceRun {
    private let member: LoneMember
    private let table: MethodRegistry
    private var wires: [AnyWire] = []
    private var input: FuzzInput
    /// The clients' user agents.
    private static let tokens: [String?] = [nil, "", "a.1", "x"]

    init(_ input: [UInt8]) {
        self.input = FuzzInput(input)
        member = succeeding { try LoneMember() }
        let methods = V3Services.methods(
            member.handler, relay: NoRelay(), background: ImmediatePool())
        table = MethodRegistry(
            methods, memberStatus: member.handler, dispatchers: member.dispatchers)
    }

    private func byte() -> UInt8 { input.byte() }

    private func payload(isJSON: Bool) -> RequestPayload? {
        let bytes = Bytes(input.part())
        if !isJSON { return .protobuf(bytes) }
        return (try? GatewayJSON(bytes, isFirstGeneration: false)).map { .json($0) }
    }

    func go() {
        while !input.isEmpty { step() }
        member.run()
        for wire in wires { wire.hangUp() }
        member.run()
        member.loop.advanceTime(by: .seconds(10))
        member.run()
        promise(member.openStreams == 0, "a watch stream is left")
        promise(member.dispatchers.all[0].waiterCount == 0, "somebody waits who is gone")
    }

    private func step() {
        switch byte() {
        case 0..<160: begin()
        case 160..<200: message()
        case 200..<215: act { $0.hangUp() }
        case 215..<225: act { $0.requestStream?.requestsEnded() }
        case 225..<232: act { $0.turn(writable: false) }
        case 232..<240: act { $0.turn(writable: true) }
        case 240..<248: member.loop.advanceTime(by: .milliseconds(Int64(byte()) * 20))
        default: member.run()
        }
    }

    /// Opens a call: its method, fields and first message.
    private func begin() {
        let endpoint = table.endpoints[Int(byte()) % table.endpoints.count]
        let info = byte()
        let metadata = CallMetadata(
            token: Self.tokens[Int(info & 3)], requiresLeader: info & 4 != 0,
            timeoutMilliseconds: info & 8 != 0 ? UInt64(info >> 4) * 100 : nil,
            connection: ConnectionInfo(remoteAddress: "h:1", localAddress: "h:2379"))
        guard let payload = payload(isJSON: info & 128 != 0) else { return }
        let wire = AnyWire()
        wires.append(wire)
        if endpoint.method.kind == .bidirectional {
            wire.requestStream = endpoint.open(
                on: wire, metadata: metadata, dispatcher: member.dispatchers.all[0])
            wire.requestStream?.receive(payload)
        } else {
            endpoint.serve(
                payload, on: wire, metadata: metadata, dispatcher: member.dispatchers.all[0])
        }
    }

    /// Sends another message of a stream.
    private func message() {
        let number = Int(byte())
        guard let payload = payload(isJSON: false), !wires.isEmpty else { return }
        let wire = wires[number % wires.count]
        if wire.takesRequests { wire.requestStream?.receive(payload) }
    }

    private func act(_ body: (AnyWire) -> Void) {
        let number = Int(byte())
        if !wires.isEmpty { body(wires[number % wires.count]) }
    }
}

enum ServiceFuzzing {
    static func calls(_ input: [UInt8]) { ServiceRun(input).go() }
}
