//  How much memory the responses of the KV service take, before and after they are read.

import EtcdBackend
import EtcdMVCC
import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

extension KVService {
    /// The memory for each key of a range while it is read, sorted and sent.
    private static let keyBytes = 64

    /// Estimates the memory of a range from the key index.
    func expectedBytes(of request: RangeRequest) -> Int {
        if request.rangeEnd.isEmpty || request.countOnly { return 0 }
        let limit = request.limit > 0 ? Int(request.limit) : .max
        return Self.keyBytes * min(limit, keysVisited(by: request), handler.v3.reader.keyCount)
    }

    func expectedBytes(of request: DeleteRangeRequest) -> Int {
        guard request.prevKV else { return 0 }
        return expectedBytes(of: RangeRequest(key: request.key, rangeEnd: request.rangeEnd))
    }

    /// Estimates the size of the value that a put with `ignore_value` writes again.
    func rewrittenBytes(of request: PutRequest) -> Int {
        // An event loop must not wait for the disk.
        if handler.v3.backend.mayBeCold { return Limits.requestBytesMax }
        return handler.v3.reader.recordBytes(of: request.key)
    }

    /// Estimates the memory of the ranges in both branches. It extrapolates from the first ones,
    /// because the transaction has not been checked yet, and may have any number of them.
    func expectedBytes(of request: TxnRequest) -> Int {
        let examinedMax = 128
        var count = 0
        var bytes = 0
        func add(_ expected: @autoclosure () -> Int) {
            count += 1
            if count <= examinedMax { bytes += expected() }
        }
        func visit(_ operations: [RequestOp]) {
            for operation in operations {
                switch operation.request {
                case .range(let range): add(expectedBytes(of: range))
                case .deleteRange(let deletion): add(expectedBytes(of: deletion))
                case .txn(let inner):
                    visit(inner.success)
                    visit(inner.failure)
                case .put, nil: break
                }
            }
        }
        visit(request.success)
        visit(request.failure)
        return count <= examinedMax ? bytes : bytes / examinedMax * count
    }
}

extension ServerCall {
    /// Returns whether a response of the estimated memory needs a reservation before it is made.
    /// A write cannot drop its response and try again, and many long reads may run at once.
    func mustReserve(expected bytes: Int) -> Bool {
        bytes > MemoryBudget.smallBytes && reservedResponseBytes == 0
    }

    /// Calls `body` when the estimated memory is reserved, together with that of the request.
    func withMemory(expected bytes: Int, _ body: @escaping () -> Void) {
        let bytes = min(bytes, memory.budget.halfBytes) + (reservation?.bytes ?? 0)
        withMemory(bytes, .responses, body)
    }

    /// Calls `read` when there is room for a response that had to be dropped. A later read is as
    /// linearizable as the first one. It gets a margin, because the range may grow meanwhile.
    func readAgain(after response: some ReadResponse, _ read: @escaping () -> Void) {
        withMemory(response.memoryBytes + response.memoryBytes / 8, .responses, read)
    }
}

/// A response with lists of keys.
protocol ReadResponse: ProtobufMessage {
    /// About how much memory the response takes until it is sent.
    var memoryBytes: Int { get }
}

extension RangeResponse: ReadResponse {
    var memoryBytes: Int {
        // Records in the database pass through the buffers of the stream and of the connection.
        kvs.memoryBytes + (kvs.isInPlace ? min(kvs.encodedBytes, 128 << 10) : 0)
    }
}

extension TxnResponse: ReadResponse {
    var memoryBytes: Int {
        responses.reduce(0) { sum, operation in
            switch operation.response {
            case .range(let range): sum + range.memoryBytes
            case .txn(let inner): sum + inner.memoryBytes
            case .put, .deleteRange, nil: sum
            }
        }
    }
}

extension TxnRequest {
    /// The memory of the decoded lists, whose keys and values are slices of the encoded request.
    var memoryBytes: Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(operations.capacity * MemoryLayout<RequestOp>.stride) {
                sum, operation in
                if case .txn(let inner) = operation.request { sum + inner.memoryBytes } else { sum }
            }
        }
        return compare.capacity * MemoryLayout<Compare>.stride + sum(success) + sum(failure)
    }
}
