//  The chunks of a RangeStream response (Protocol/etcd-3.7.md 4.1).

import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

/// Reads a range in chunks, all at one revision. It is a value type, so that a background thread
/// can read the next chunk with a copy of it.
struct RangeChunks: Sendable {
    /// The number of keys in the first chunk. For each further chunk that number is doubled or
    /// halved, until the size of a chunk is near the size limit of a request.
    private static let firstKeys: Int64 = 10
    /// A chunk may be at most this many times as large as the size limit of a request. A larger
    /// chunk is read again with half the keys, so that large values after many small ones do not
    /// fill the memory.
    private static let sizeFactorMax = 4

    /// Whether the response is a single chunk, because the request asks only for a count or is not
    /// sorted by key.
    private let isWhole: Bool
    /// The rest of the range. Its limit is the number of keys in the next chunk.
    private(set) var rest: RangeRequest
    /// The number of keys that the client still accepts.
    private var keysLeft: Int64
    private var keysSent: Int64 = 0
    /// The revision of the store at the first chunk.
    private var revision: Int64 = 0
    /// Whether the last chunk has been read.
    private(set) var isComplete = false

    init(_ request: RangeRequest) {
        rest = request
        // A sort target without a sort order means ascending, as in Range.
        isWhole = request.countOnly || request.sortTarget != .key
        if !isWhole { rest.limit = RangeChunks.firstKeys }
        keysLeft = request.limit > 0 ? request.limit : .max
    }

    /// Reads the next chunk. Only the last one has a header, a count and `more`.
    mutating func next(from handler: RequestHandler, context: CallContext)
        -> Result<RangeResponse, ServerError>
    {
        if isWhole {
            isComplete = true
            return handler.kv.readRange(rest, context: context)
        }
        rest.limit = min(rest.limit, keysLeft)
        return read(from: handler, context).flatMap { chunk in
            advance(past: chunk, handler.settings.maxRequestBytes)
            guard isComplete else { return .success(RangeResponse(kvs: chunk.kvs)) }
            return countRest(after: chunk, from: handler, context).map { count in
                RangeResponse(
                    header: handler.header(revision: revision), kvs: chunk.kvs, more: chunk.more,
                    count: keysSent + count)
            }
        }
    }

    private mutating func read(from handler: RequestHandler, _ context: CallContext)
        -> Result<RangeResponse, ServerError>
    {
        while true {
            let bytesMax =
                rest.limit == 1
                ? Limits.maxResponseBytes
                : RangeChunks.sizeFactorMax * handler.settings.maxRequestBytes
            let result = handler.kv.readRange(
                rest, context: context, bytesMax: bytesMax, countsAll: false)
            guard case .failure(.responseTooLarge) = result, rest.limit > 1 else { return result }
            rest.limit /= 2
        }
    }

    /// Moves the start of the remaining range past `chunk`, and chooses the size of the next chunk.
    private mutating func advance(past chunk: RangeResponse, _ targetBytes: Int) {
        if revision == 0 { revision = chunk.header?.revision ?? 0 }
        if rest.revision <= 0 { rest.revision = revision }
        keysSent += Int64(chunk.kvs.count)
        keysLeft -= Int64(chunk.kvs.count)
        isComplete = !chunk.more || keysLeft == 0
        if let last = chunk.kvs.last { rest.key = Bytes(last.key.array + [0]) }
        let bytes = chunk.kvs.encodedBytes
        if bytes < targetBytes / 2 {
            rest.limit *= 2
        } else if bytes > targetBytes * 2 {
            rest.limit = max(1, rest.limit / 2)
        }
    }

    /// Counts the keys beyond the client's limit.
    private func countRest(
        after last: RangeResponse, from handler: RequestHandler, _ context: CallContext
    ) -> Result<Int64, ServerError> {
        guard last.more else { return .success(0) }
        var others = rest
        others.countOnly = true
        return handler.kv.readRange(others, context: context).map(\.count)
    }
}
