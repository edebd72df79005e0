//  The gRPC streams of one connection.

final class Stream {
    let id: Int
    fileprivate let kind: Connection.Kind
    /// When the requests that await a response were made, oldest first.
    var requestTimes: ArraySlice<Int> = []
    fileprivate(set) var isOpen = true
    /// The bytes that the server's flow-control windows have not accepted yet.
    fileprivate var unsent: ArraySlice<UInt8> = []
    /// The send window, relative to the initial one.
    fileprivate var credit = 0
    fileprivate var received = 0
    fileprivate var hasResponse = false
    fileprivate var partialMessage: [UInt8] = []

    fileprivate init(id: Int, kind: Connection.Kind) {
        self.id = id
        self.kind = kind
    }
}

final class Connection {
    enum Kind {
        /// The request ends the client's side, and the response is not examined.
        case call
        /// A bidirectional stream with one request, which the client closes and cancels after the
        /// response, as `KeepAliveOnce` of etcd's Go client does.
        case cancelledCall
        /// A bidirectional stream that stays open.
        case stream
    }

    let wire: Wire
    /// Receives each message of the kind `stream`, with its prefix.
    var onMessage: (Stream, ArraySlice<UInt8>) throws -> Void = { _, _ in }
    /// Receives each stream that has ended, and whether it had a response. Headers are not decoded,
    /// so a call without a message is what counts as an error.
    var onEnd: (Stream, Bool) throws -> Void = { _, _ in }
    private let kind: Kind
    private var streams: [Int: Stream] = [:]
    /// The streams with unsent bytes.
    private var senders: [Stream] = []
    private var nextID = 1
    /// The header block of the first stream, which adds its fields to the server's table.
    private let firstHead: [UInt8]
    /// The header block of further streams, which refers to that table.
    private let laterHead: [UInt8]

    init(_ socket: Socket, path: String, kind: Kind, options: Options) {
        wire = Wire(socket)
        self.kind = kind
        func text(_ value: String) -> [UInt8] { [UInt8(value.utf8.count)] + value.utf8 }
        func field(_ index: UInt8, _ value: String) -> [UInt8] { [0x40 | index] + text(value) }
        func field(_ name: String, _ value: String) -> [UInt8] { [0x40] + text(name) + text(value) }
        // The fields of etcd's Go client 3.7 for a call without a deadline. The path, authority,
        // content-type and user-agent have their names in the static table.
        var fields = [
            field(4, path), field(1, "127.0.0.1:\(socket.port)"), field(31, "application/grpc"),
            field(58, "grpc-go/1.82.1"), field("te", "trailers"),
        ]
        if let token = options["token"] { fields.append(field("token", token)) }
        if kind == .stream, path == Load.keepAlive { fields.append(field("hasleader", "true")) }
        fields.append(field("client-api-version", "3.7"))
        let methodAndScheme: [UInt8] = [0x83, wire.socket.isSecure ? 0x87 : 0x86]
        firstHead = methodAndScheme + fields.joined()
        // The latest entry of the table is 62.
        laterHead = methodAndScheme + fields.indices.reversed().map { 0x80 | UInt8(62 + $0) }
    }

    var openStreams: Int { streams.count }

    /// Opens a stream of the connection's own method.
    func open() -> Stream { open(kind, head: nextID == 1 ? firstHead : laterHead) }

    /// Opens a stream of another method. It must not be the first stream.
    func open(_ path: String, _ kind: Kind) -> Stream {
        var head = laterHead
        // The path is the third field. This form of it does not change the server's table.
        head.replaceSubrange(2...2, with: [4, UInt8(path.utf8.count)] + path.utf8)
        return open(kind, head: head)
    }

    private func open(_ kind: Kind, head: [UInt8]) -> Stream {
        let stream = Stream(id: nextID, kind: kind)
        wire.queue(.headers, flags: 4, on: nextID, head[...])
        streams[nextID] = stream
        nextID += 2
        return stream
    }

    /// Queues a message with its prefix.
    func send(_ message: [UInt8], on stream: Stream, at time: Int) {
        stream.requestTimes.append(time)
        if stream.unsent.isEmpty {
            stream.unsent = message[...]
            senders.append(stream)
        } else {
            stream.unsent += message
        }
    }

    /// Sends what the windows and the socket accept.
    func flush() throws {
        for stream in senders {
            while stream.isOpen {
                let window = min(wire.credit, wire.streamWindow + stream.credit)
                let count = min(stream.unsent.count, window, Wire.frameSize)
                guard count > 0 else { break }
                let ends = stream.kind == .call && count == stream.unsent.count
                wire.queue(.data, flags: ends ? 1 : 0, on: stream.id, stream.unsent.prefix(count))
                stream.unsent = stream.unsent.dropFirst(count)
                stream.credit -= count
                wire.credit -= count
            }
        }
        senders.removeAll { $0.unsent.isEmpty || !$0.isOpen }
        try wire.flush()
    }

    /// Reads what is available, and calls `onMessage` and `onEnd`.
    func read() throws {
        try wire.read { frame in
            guard let stream = streams[frame.stream] else { return }
            if frame.kind == .window { stream.credit += number(frame.payload, 0) }
            if frame.kind == .data, !frame.payload.isEmpty { try take(frame.payload, of: stream) }
            let isCancelled = stream.kind == .cancelledCall && stream.hasResponse
            guard frame.endsStream || frame.kind == .reset || isCancelled else { return }
            if isCancelled {
                wire.queue(.data, flags: 1, on: stream.id, [])
                wire.queue(.reset, on: stream.id, [0, 0, 0, 8])
            }
            streams[stream.id] = nil
            stream.isOpen = false
            try onEnd(stream, stream.hasResponse && frame.kind != .reset)
        }
    }

    private func take(_ data: UnsafeRawBufferPointer, of stream: Stream) throws {
        stream.hasResponse = true
        wire.consume(data.count, on: stream.id, received: &stream.received)
        guard stream.kind == .stream else { return }
        stream.partialMessage += data
        let used = try Messages.split(stream.partialMessage[...]) { try onMessage(stream, $0) }
        stream.partialMessage.removeFirst(used)
    }
}
