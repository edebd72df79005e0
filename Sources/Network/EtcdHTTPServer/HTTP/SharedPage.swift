//  A response that is expensive to make, and that anybody may request, such as /metrics.

package import NIOCore
package import NIOHTTP1
package import RuntimeCore

/// Makes a page away from the event loops, one at a time. Thread-safe.
///
/// Requests that wait together share a page. It is begun after their arrival, so it is never older
/// than a page of their own would be. Connections take turns: a scrape does not wait for the 3 000
/// requests that another connection has pipelined.
package final class SharedPage: Sendable {
    package struct Content: Sendable {
        package var status: Int
        package var headers: HTTPHeaders
        package var body: ByteBuffer

        package init(status: Int = 200, headers: HTTPHeaders, body: ByteBuffer) {
            self.status = status
            self.headers = headers
            self.body = body
        }

        fileprivate func compressed() -> Content {
            var copy = self
            copy.headers.add(name: "Content-Encoding", value: "gzip")
            copy.headers.add(name: "Vary", value: "Accept-Encoding")
            copy.body = ByteBuffer(bytes: Gzip.compressed(Bytes(Array(body.readableBytesView))))
            return copy
        }
    }

    /// The most requests that share a page. Each may need a copy, before the memory budget can act.
    private var sharersMax: Int { isLarge ? 16 : 4_096 }

    private struct Request: Sendable {
        let responder: NIOLoopBoundBox<(any HTTPResponder)?>
        let headers: HTTPHeaders
        let wantsGzip: Bool

        func respond(with page: Content) {
            responder.eventLoop.execute {
                var headers = headers
                headers.add(contentsOf: page.headers)
                let responder = responder.value.take()
                responder?.respond(status: page.status, headers: headers, body: page.body)
            }
        }
    }

    /// The waiting requests of one connection, by their numbers. A cancelled request leaves a gap.
    private struct Backlog {
        var requests: [Int: Request] = [:]
        var numbers = 0..<0

        mutating func append(_ request: Request) -> Int {
            requests[numbers.upperBound] = request
            defer { numbers = numbers.lowerBound..<numbers.upperBound + 1 }
            return numbers.upperBound
        }

        mutating func popFirst() -> Request? {
            while let number = numbers.popFirst() {
                if let request = requests.removeValue(forKey: number) { return request }
            }
            return nil
        }
    }

    private struct State {
        var backlogs: [ObjectIdentifier: Backlog] = [:]
        /// The keys of `backlogs`, in the order of their turns.
        var turns = CircularBuffer<ObjectIdentifier>()
        var isMaking = false

        /// Removes the requests for the next page.
        mutating func takeSharers(upTo sharersMax: Int) -> [Request] {
            var sharers: [Request] = []
            while sharers.count < sharersMax, let connection = turns.popFirst() {
                if let request = backlogs[connection]?.popFirst() {
                    sharers.append(request)
                    turns.append(connection)
                } else {
                    backlogs[connection] = nil
                }
            }
            isMaking = !sharers.isEmpty
            return sharers
        }
    }

    private let make: @Sendable (_ done: @escaping @Sendable (Content) -> Void) -> Void
    /// A large page is compressed for the clients that ask for it.
    private let isLarge: Bool
    private let state = Locked(State())

    /// Creates a large page that a thread of `pool` makes.
    package init(on pool: any BackgroundPool, _ content: @escaping @Sendable () -> Content) {
        isLarge = true
        make = { done in pool.submit { done(content()) } }
    }

    /// Creates a page that a task makes.
    package init(isLarge: Bool, _ content: @escaping @Sendable () async -> Content) {
        self.isLarge = isLarge
        make = { done in Task { done(await content()) } }
    }

    /// Responds to a request with the page, and with `headers` before those of the page. Call it on
    /// the responder's event loop.
    package func serve(
        _ head: HTTPRequestHead, _ responder: any HTTPResponder, headers: HTTPHeaders = [:]
    ) {
        let connection = ObjectIdentifier(head.connection)
        let box = NIOLoopBoundBox(Optional(responder), eventLoop: responder.eventLoop)
        let request = Request(
            responder: box, headers: headers, wantsGzip: isLarge && head.acceptsGzip)
        let (number, sharers) = state.withLock { state in
            if state.backlogs[connection] == nil { state.turns.append(connection) }
            let number = state.backlogs[connection, default: Backlog()].append(request)
            return (number, state.isMaking ? [] : state.takeSharers(upTo: sharersMax))
        }
        responder.onClose = { [self] in
            box.value = nil
            state.withLock { state in
                // A later backlog of the connection may have reused the number.
                guard state.backlogs[connection]?.requests[number]?.responder === box else {
                    return
                }
                state.backlogs[connection]?.requests[number] = nil
            }
        }
        respond(to: sharers)
    }

    private func respond(to sharers: [Request]) {
        if sharers.isEmpty { return }
        make { [self] page in
            let compressed = sharers.contains(where: \.wantsGzip) ? page.compressed() : page
            for request in sharers { request.respond(with: request.wantsGzip ? compressed : page) }
            respond(to: state.withLock { $0.takeSharers(upTo: sharersMax) })
        }
    }
}
