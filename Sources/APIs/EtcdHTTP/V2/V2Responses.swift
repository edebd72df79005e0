//  The responses of the v2 keys API: header fields, status and body (Protocol/http-v2.md 3).

import EtcdHTTPServer
import EtcdReplica
import EtcdStateMachine
import EtcdV2Store
import NIOCore
import Raft
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// Writes the v2 responses of one member.
struct V2Responses: Sendable {
    /// The cluster ID in lower-case hexadecimal.
    let clusterID: String
    let status: ReplicaStatus
    let unsent = V2ResponseMemory()

    init(clusterID: UInt64, status: ReplicaStatus) {
        self.clusterID = String(clusterID, radix: 16)
        self.status = status
    }

    static let clusterIDHeader = "X-Etcd-Cluster-Id"

    /// Responds with the result of an operation.
    func respond(
        _ client: ClientResponder, event: V2Event, raftIndex: UInt64, raftTerm: UInt64,
        memory: ClientMemory, noValueOnSuccess: Bool = false
    ) {
        let headers = self.headers(
            client, storeIndex: event.storeIndex, raftIndex: raftIndex, raftTerm: raftTerm)
        let parts = V2Responses.parts(of: event, noValueOnSuccess: noValueOnSuccess)
        let status = event.isCreation ? 201 : 200
        guard let body = begin(parts, status: status, headers, client.responder, memory) else {
            return
        }
        body.charge = V2ResponseMemory.Charge(.init(of: event), to: memory, in: unsent)
        body.write()
    }

    /// Responds with a directory of `store`, which is encoded as fast as the client reads it.
    ///
    /// - Parameter onPart: receives the size of each part.
    func respond(
        _ client: ClientResponder, list: V2EventParts, storeIndex: UInt64, of store: V2State,
        memory: ClientMemory, onPart: @escaping (Int) -> Void
    ) {
        let headers = self.headers(
            client, storeIndex: storeIndex, raftIndex: status.committed.rawValue,
            raftTerm: status.term.rawValue)
        guard let body = begin(list, status: 200, headers, client.responder, memory, onPart) else {
            return
        }
        body.onPart = onPart
        body.countMemory(beside: store, in: unsent)
        body.write()
    }

    /// Sends the head and the first part. Returns the rest; `nil` if there is none to write.
    private func begin(
        _ parts: consuming V2EventParts, status: Int, _ headers: HTTPHeaders,
        _ responder: any HTTPResponder, _ memory: ClientMemory, _ onPart: (Int) -> Void = { _ in }
    ) -> V2LongBody? {
        let first = ByteBuffer(bytes: parts.next(for: memory))
        onPart(first.readableBytes)
        if parts.isFinished {
            responder.respond(status: status, headers: headers, body: first)
            return nil
        }
        responder.startFinite(status: status, headers: headers)
        responder.write(first)
        return responder.isOpen ? V2LongBody(parts, responder, memory) : nil
    }

    /// Responds with the result of a local read, and the current commit index and term.
    func respond(_ client: ClientResponder, event: V2Event, memory: ClientMemory) {
        respond(
            client, event: event, raftIndex: status.committed.rawValue,
            raftTerm: status.term.rawValue, memory: memory)
    }

    func respond(_ client: ClientResponder, error: V2Error) {
        let headers = client.headers([
            ("Content-Type", ContentType.json), (V2Responses.clusterIDHeader, clusterID),
            ("X-Etcd-Index", String(error.index)),
        ])
        var body: [UInt8] = []
        body.reserveCapacity(128 + error.cause.utf8.count)
        error.writeJSON(into: &body, strippingPrefixLength: V2KeysRequest.keyPrefix.count)
        client.responder.respond(
            status: error.httpStatus, headers: headers, body: ByteBuffer(bytes: body))
    }

    /// Responds with an error of the replica. The v2 API has one error code for all of them, that
    /// of an internal Raft error.
    func respond(_ client: ClientResponder, failure: ServerError) {
        respond(client, error: V2Error(.raftInternal, cause: failure.text))
    }

    /// Starts the response of a watch, with the indexes at its start.
    func startWatch(_ client: ClientResponder, storeIndex: UInt64) {
        client.responder.start(
            status: 200,
            headers: headers(
                client, storeIndex: storeIndex, raftIndex: status.committed.rawValue,
                raftTerm: status.term.rawValue))
    }

    static func parts(of event: V2Event, noValueOnSuccess: Bool = false) -> V2EventParts {
        V2EventParts(
            event, noValueOnSuccess: noValueOnSuccess,
            strippingPrefixLength: V2KeysRequest.keyPrefix.count)
    }

    private func headers(
        _ client: ClientResponder, storeIndex: UInt64, raftIndex: UInt64, raftTerm: UInt64
    ) -> HTTPHeaders {
        var fields: [(String, String)] = []
        fields.reserveCapacity(client.fields.count + 5)
        fields.append(contentsOf: client.fields)
        fields.append(("Content-Type", ContentType.json))
        fields.append((V2Responses.clusterIDHeader, clusterID))
        fields.append(("X-Etcd-Index", String(storeIndex)))
        fields.append(("X-Raft-Index", String(raftIndex)))
        fields.append(("X-Raft-Term", String(raftTerm)))
        return HTTPHeaders(fields)
    }
}

/// Writes the rest of a long response as fast as the client reads it. Confined to the event loop of
/// the responder, which retains it until the response ends.
private final class V2LongBody {
    private static let countPause = TimeAmount.milliseconds(100)

    private var parts: V2EventParts
    private let responder: any HTTPResponder
    private let memory: ClientMemory
    var onPart: ((Int) -> Void)?
    var charge: V2ResponseMemory.Charge?
    /// The store index and the number of written parts when the memory of a list was last counted.
    private var counted: (index: UInt64, parts: Int)?
    private var writtenParts = 0

    init(_ parts: V2EventParts, _ responder: any HTTPResponder, _ memory: ClientMemory) {
        self.memory = memory
        self.parts = parts
        self.responder = responder
        responder.onWritable = { self.write() }
    }

    /// Counts what a list keeps beyond the store, now and until it is written. That is nothing at
    /// first, and grows when clients overwrite or delete the nodes that it has still to send.
    func countMemory(beside store: V2State, in unsent: V2ResponseMemory) {
        guard responder.isOpen, !parts.isFinished else { return }
        let start = NIODeadline.now()
        let state = (index: store.currentIndex, parts: writtenParts)
        if counted.map({ $0 != state }) ?? true {
            counted = state
            let size = V2ResponseMemory.Size(of: parts, beside: store.image)
            charge = V2ResponseMemory.Charge(size, to: memory, in: unsent)
        }
        // After many changes, counting takes at most a hundredth of the event loop's time.
        let pause = max(Self.countPause, (NIODeadline.now() - start) * 100)
        responder.eventLoop.assumeIsolated().scheduleTask(in: pause) { [weak self] in
            self?.countMemory(beside: store, in: unsent)
        }
    }

    func write() {
        while !parts.isFinished, responder.isWritable {
            let part = parts.next(for: memory)
            onPart?(part.count)
            responder.write(ByteBuffer(bytes: part))
            writtenParts += 1
        }
        if parts.isFinished { responder.finish() }
    }
}

extension V2EventParts {
    /// Returns the next part. Even with its last value, it usually fits into the buffer that the
    /// memory budget allows.
    mutating func next(for memory: ClientMemory) -> [UInt8] {
        next(bytes: memory.budget.bufferBytes(for: .responses) / 4 * 3)
    }
}
