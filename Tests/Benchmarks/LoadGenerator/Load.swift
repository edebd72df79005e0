//  The scenarios, and what they measure.

import Glibc

final class Load {
    static let keepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
    static let second = 1_000_000_000
    /// Concurrent calls that store keys or grant leases.
    private static let setupStreams = 100
    private static let watchesOfStream = 100
    /// A transaction of `fill` has this size and number of keys at most.
    private static let txnBytes = 1 << 16
    private static let txnKeys = 100
    /// The keep-alives that etcd's Go client sends at once for 1000 leases with a TTL of 30 s.
    private static let keepAlivesOfBatch = 50

    /// The latencies of the successful operations, in microseconds.
    private(set) var latencies: [UInt32] = []
    private(set) var errors = 0
    private(set) var start = now()
    private(set) var end = now()
    private let options: Options
    private let ports: [UInt16]
    private let sockets: SocketSettings
    private var connections: [Connection] = []
    /// Whether the standard input has ended.
    private var isStopped = false
    /// The number of events that have arrived through each port; empty without watches.
    private var events: [Int] = []

    init(_ options: Options) throws {
        self.options = options
        ports = try options.ports()
        sockets = try SocketSettings(options, bufferSize: 1 << 18)
    }

    /// Repeats the requests of a file in turn.
    func calls() throws {
        let requests = try options.messages("requests")
        let limit = options["limit"] == nil ? Int.max : try options.count("limit")
        if options["watches"] != nil { try watch(options.messages("watches")) }
        try drive(options.text("path"), streams: options.count("streams")) {
            isStopped || $0 == limit ? nil : requests[$0 % requests.count]
        }
    }

    /// Overwrites keys that `fill` has stored, chosen at random.
    func writer() throws {
        let (keys, value) = (try options.count("keys"), try value())
        try drive("/etcdserverpb.KV/Put", streams: options.count("streams")) { _ in
            isStopped ? nil : Messages.put(Load.key(Int.random(in: 0..<keys)), value)
        }
    }

    /// Stores all keys, in an order that no index can foresee.
    func fill() throws {
        let (keys, value) = (try options.count("keys"), try value())
        let size = max(1, min(Load.txnKeys, Load.txnBytes / value.count))
        try drive("/etcdserverpb.KV/Txn", streams: Load.setupStreams) { call in
            guard call * size < keys else { return nil }
            let numbers = call * size..<min((call + 1) * size, keys)
            return Messages.txn(numbers.map { (Load.key($0 * 7919 % keys), value) })
        }
    }

    /// Creates a watch for each key, and keeps them. The duration is that of their creation.
    func idleWatches() throws {
        let requests = try (0..<options.count("keys")).map { Messages.watch("idle/\($0)") }
        start = now()
        try watch(requests)
        end = now()
        say("ready")
        _ = readLine()
    }

    /// Creates watches, and waits for their past events, if any. That is one operation.
    func replay() throws {
        let requests = try options.messages("watches")
        let wanted = options["events"] == "0" ? 0 : try options.count("events")
        begin()
        try watch(requests)
        while events.contains(where: { $0 < wanted }) { try exchange(until: nil) }
        errors = events.count { $0 != wanted }
        record(start)
        end = now()
    }

    /// Grants leases, and renews each three times in its TTL, however slowly the server responds.
    /// The keep-alives begin with the first grant, and are measured after the last.
    func leases() throws {
        let (count, ttl) = (try options.count("keys"), try options.count("ttl"))
        let granter = try connect(to: ports[0], "/etcdserverpb.Lease/LeaseGrant", .call)
        var granted = 0
        granter.onEnd = { _, succeeded in
            guard succeeded else { throw Failure(text: "a lease was not granted") }
            granted += 1
            if granted == count { self.begin() }
        }
        var clients: [(connection: Connection, stream: Stream)] = []
        for connection in try spread(Load.keepAlive, .stream) {
            connection.onMessage = { stream, _ in self.record(stream.requestTimes.popFirst()) }
            connection.onEnd = { _, _ in self.errors += 1 }
            for _ in 0..<(try options.count("streams")) {
                clients.append((connection, connection.open()))
            }
        }
        let batches = (count + Load.keepAlivesOfBatch - 1) / Load.keepAlivesOfBatch
        var (batch, due) = (0, now())
        while !isStopped {
            while granted + granter.openStreams < count, granter.openStreams < Load.setupStreams {
                let request = Messages.grant(granted + granter.openStreams + 1, ttl: ttl)
                granter.send(request, on: granter.open(), at: now())
            }
            while due <= now() {
                let (client, first) = (batch % clients.count, batch * Load.keepAlivesOfBatch + 1)
                let connection = clients[client].connection
                if !clients[client].stream.isOpen { clients[client].stream = connection.open() }
                for id in first..<first + Load.keepAlivesOfBatch where id <= granted {
                    connection.send(Messages.keepAlive(id), on: clients[client].stream, at: now())
                }
                batch = (batch + 1) % batches
                due += ttl * Load.second / 3 / batches
            }
            try exchange(until: due)
        }
        end = now()
    }

    /// Makes calls until `request`, which gets the number of the call, returns nil. Then waits for
    /// the last responses.
    private func drive(_ path: String, streams: Int, request: (Int) -> [UInt8]?) throws {
        let callers = try spread(path, path == Load.keepAlive ? .cancelledCall : .call)
        let interval = options["rate"] == nil ? 0 : try Load.second / options.count("rate")
        let eventsOfCall = try options.count("events")
        // When the calls began whose events are still missing. Events are approximately in the
        // order of their calls, which is exact enough for a percentile.
        var awaited: ArraySlice<Int> = []
        for connection in callers {
            connection.onEnd = { stream, succeeded in
                if !succeeded {
                    self.errors += 1
                    _ = awaited.popLast()
                } else if self.events.isEmpty {
                    self.record(stream.requestTimes.first)
                }
            }
        }
        func hasRoom(_ connection: Connection) -> Bool {
            connection.openStreams < streams && awaited.count < streams * callers.count
        }
        begin()
        var (sent, hasMore) = (0, true)
        while true {
            let time = now()
            for connection in callers {
                while hasMore, hasRoom(connection), start + sent * interval <= time {
                    guard let message = request(sent) else {
                        hasMore = false
                        break
                    }
                    connection.send(message, on: connection.open(), at: time)
                    if !events.isEmpty { awaited.append(time) }
                    sent += 1
                }
            }
            if !hasMore, awaited.isEmpty, callers.allSatisfy({ $0.openStreams == 0 }) { break }
            let isEarly = hasMore && callers.contains(where: hasRoom)
            try exchange(until: isEarly ? start + sent * interval : nil)
            while latencies.count < (events.min() ?? 0) / eventsOfCall,
                let began = awaited.popFirst()
            {
                record(began)
            }
        }
        end = now()
    }

    /// Creates these watches through every port, and waits for their confirmation.
    private func watch(_ requests: [[UInt8]]) throws {
        var created = 0
        events = ports.map { _ in 0 }
        for (position, port) in ports.enumerated() {
            let connection = try connect(to: port, "/etcdserverpb.Watch/Watch", .stream)
            connection.onEnd = { _, _ in throw Failure(text: "the server ended a watch stream") }
            connection.onMessage = { _, response in
                try Messages.forEachField(of: response.dropFirst(5)) { field, _, _ in
                    switch field {
                    case 3: created += 1
                    case 4: throw Failure(text: "the server cancelled a watch")
                    case 11: self.events[position] += 1
                    default: break
                    }
                }
            }
            for first in stride(from: 0, to: requests.count, by: Load.watchesOfStream) {
                let part = requests[first...].prefix(Load.watchesOfStream).joined()
                connection.send(Array(part), on: connection.open(), at: now())
            }
        }
        while created < requests.count * ports.count { try exchange(until: nil) }
    }

    private func connect(to port: UInt16, _ path: String, _ kind: Connection.Kind) throws
        -> Connection
    {
        let socket = try Socket(port: port, sockets)
        let connection = Connection(socket, path: path, kind: kind, options: options)
        connections.append(connection)
        return connection
    }

    private func spread(_ path: String, _ kind: Connection.Kind) throws -> [Connection] {
        try (0..<options.count("connections")).map {
            try connect(to: ports[$0 % ports.count], path, kind)
        }
    }

    /// Sends what is queued, and handles what arrives next. Waits until `deadline` at most; without
    /// one, a minute of silence is a failure.
    private func exchange(until deadline: Int?) throws {
        var watched = try connections.map { connection in
            try connection.flush()
            let wanted = connection.wire.output.isEmpty ? POLLIN : POLLIN | POLLOUT
            return pollfd(fd: connection.wire.socket.descriptor, events: Int16(wanted), revents: 0)
        }
        if !isStopped {
            watched.append(pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0))
        }
        let milliseconds = deadline.map { max(0, $0 - now() + 999_999) / 1_000_000 } ?? 60_000
        guard poll(&watched, nfds_t(watched.count), Int32(milliseconds)) != 0 || deadline != nil
        else { throw Failure(text: "no response within a minute") }
        for (connection, state) in zip(connections, watched) where state.revents != 0 {
            try connection.read()
        }
        isStopped = isStopped || watched[connections.count].revents != 0
    }

    /// Ends the setup, and begins the measurement.
    private func begin() {
        latencies = []
        say("ready")
        if options["paused"] != nil { _ = readLine() }
        start = now()
    }

    private func record(_ began: Int?) {
        if let began { latencies.append(UInt32(clamping: (now() - began) / 1000)) }
    }

    private func value() throws -> [UInt8] {
        [UInt8](repeating: UInt8(ascii: "v"), count: try options.count("bytes"))
    }

    /// Returns a key of 32 bytes.
    private static func key(_ number: Int) -> String {
        let digits = String(number)
        return "key/" + String(repeating: "0", count: 28 - digits.count) + digits
    }
}
