//  RangeStream: sends a range in chunks, as fast as the client accepts them (Protocol/etcd-3.7.md
//  4.1).

import EtcdNet
import EtcdProto
import EtcdRequests
import EtcdStateMachine

extension KVService {
    @Sendable func rangeStream(_ request: RangeRequest, _ call: ServerCall<RangeStreamResponse>) {
        if let rejection = handler.kv.checks.check(request) { return call.fail(rejection) }
        guard request.isInKeyOrder else {
            return call.fail(
                GRPCStatus(.unimplemented, "RangeStream does not support custom sort orders"))
        }
        guard !request.hasRevisionFilters else {
            return call.fail(
                GRPCStatus(.unimplemented, "RangeStream does not support revision filters"))
        }
        call.waitToRead(
            on: handler, handler.kv.range(request),
            read: { RangeStream(request, call, self).start() })
    }
}

/// Sends one response in chunks. The call's callbacks retain it until the call has ended.
private final class RangeStream {
    private let call: ServerCall<RangeStreamResponse>
    private let service: KVService
    private let request: RangeRequest
    private var chunks: RangeChunks
    /// A chunk is being read in the background, or waits for memory.
    private var isReading = false

    init(_ request: RangeRequest, _ call: ServerCall<RangeStreamResponse>, _ service: KVService) {
        chunks = RangeChunks(request)
        self.request = request
        self.call = call
        self.service = service
    }

    func start() {
        call.onWritable = { self.readNextChunk() }
        readNextChunk()
    }

    /// Reads chunks until the client does not accept more.
    private func readNextChunk() {
        while !isReading, call.isOpen, call.isWritable {
            guard let executor = service.executor(service.keysVisited(by: chunks.rest)) else {
                var rest = chunks
                let chunk = rest.next(from: service.handler, context: call.context)
                send(chunk, rest: rest)
                continue
            }
            isReading = true
            let handler = service.handler
            let chunks = chunks
            call.readInBackground(on: executor) { context in
                var chunks = chunks
                let chunk = chunks.next(from: handler, context: context)
                return (chunks, chunk)
            } then: { chunks, chunk in
                self.isReading = false
                self.send(chunk, rest: chunks)
                self.readNextChunk()
            }
        }
    }

    private func send(_ chunk: Result<RangeResponse, ServerError>, rest: RangeChunks) {
        switch chunk {
        case .success(let chunk) where !call.hasRoom(forResponse: chunk.memoryBytes):
            isReading = true
            call.readAgain(after: chunk) {
                self.isReading = false
                self.readNextChunk()
            }
        case .success(let chunk):
            chunks = rest
            call.send(RangeStreamResponse(rangeResponse: chunk))
            guard chunks.isComplete else { return }
            call.finish()
            call.count(read: request)
        case .failure(let error): call.fail(error)
        }
    }
}

extension RangeRequest {
    /// Whether the request has no sort order, or asks for ascending keys.
    fileprivate var isInKeyOrder: Bool {
        sortOrder == .none || (sortTarget == .key && sortOrder == .ascend)
    }
}
