//  The requests of one connection without a complete response, oldest first.

import NIOCore

/// A queue of exchanges. It stores the first element inline, because it usually has only one.
struct HTTP1Queue {
    private(set) var first: HTTP1Exchange?
    private var others = CircularBuffer<HTTP1Exchange>(initialCapacity: 0)

    var isEmpty: Bool { first == nil }

    var count: Int { first == nil ? 0 : others.count + 1 }

    /// Bytes of responses that wait for earlier ones.
    var heldBytes: Int { others.reduce(0) { $0 + $1.held.readableBytes } }

    var requestBytes: Int { others.reduce(first?.requestBytes ?? 0) { $0 + $1.requestBytes } }
    var last: HTTP1Exchange? { others.isEmpty ? first : others.last }

    mutating func append(_ exchange: HTTP1Exchange) {
        if first == nil { first = exchange } else { others.append(exchange) }
    }

    mutating func removeFirst() {
        first = others.isEmpty ? nil : others.removeFirst()
    }

    func contains(where predicate: (HTTP1Exchange) -> Bool) -> Bool {
        first.map(predicate) == true || others.contains(where: predicate)
    }

    mutating func removeAll() -> [HTTP1Exchange] {
        let all = (first.map { [$0] } ?? []) + others
        first = nil
        others.removeAll()
        return all
    }
}
