//  The load scenarios. Watches and leases are set up before the measurement: the program prints
//  "ready" and waits for a line.

import Glibc

struct Scenario {
    static let watchers = 1000
    static let leases = 10_000
    static let watchesOfStream = 100
    static let inFlight = 64
    /// Differs from those of other runs against the same server.
    static let firstLease = Int(getpid()) << 16
    static let puts = "/etcdserverpb.KV/Put"
    /// A transaction of `fill` has this size and number of keys at most.
    static let txnBytes = 1 << 16
    static let txnKeys = 100

    let host: String
    let port: UInt16
    let nanoseconds: UInt64
    let keys: Int
    let value: [UInt8]

    private var authority: String { "\(host):\(port)" }

    /// Repeats `calls` in turn, with `streams` concurrent ones on each connection.
    func calls(_ calls: [Call], _ connections: Int, _ streams: Int, _ times: inout [UInt32]) throws
        -> Result
    {
        var next = 0
        let all = try (0..<connections).map { _ in try Connection(host: host, port: port) }
        var watched = all.map { pollfd(fd: $0.wire.descriptor, events: Int16(POLLIN), revents: 0) }
        func fill(_ connection: Connection, _ time: UInt64) throws {
            while connection.inFlight < streams, connection.begin(calls[next], time) {
                next = next + 1 == calls.count ? 0 : next + 1
            }
            try connection.wire.flush()
        }
        let start = now()
        for connection in all { try fill(connection, now()) }
        var time = now()
        while time < start + nanoseconds {
            guard poll(&watched, nfds_t(watched.count), 10_000) > 0 else {
                throw Failure(text: "no response within ten seconds")
            }
            for (position, connection) in all.enumerated() where watched[position].revents != 0 {
                try connection.read(&times)
                time = now()
                try fill(connection, time)
            }
        }
        return Result(count: times.count, nanoseconds: time - start)
    }

    /// Stores all keys, in an order that no index can foresee.
    func fill(_ times: inout [UInt32]) throws -> Result {
        let size = max(1, min(Scenario.txnKeys, Scenario.txnBytes / max(1, value.count)))
        let connection = try Connection(host: host, port: port)
        let start = now()
        var stored = 0
        var next: Call?
        while stored < keys || next != nil || connection.inFlight > 0 {
            while connection.inFlight < Scenario.inFlight {
                if next == nil, stored < keys {
                    let pairs = (stored..<min(stored + size, keys)).map {
                        (key: Scenario.key($0 * 7919 % keys), value: value)
                    }
                    stored += pairs.count
                    next = Call(
                        authority: authority, path: "/etcdserverpb.KV/Txn",
                        body: Messages.txn(pairs))
                }
                guard let call = next, connection.begin(call, now()) else { break }
                next = nil
            }
            try connection.wire.flush()
            try wait(connection.wire)
            try connection.read(&times)
        }
        return Result(count: keys, nanoseconds: now() - start)
    }

    /// Puts random ones of the keys that `fill` stores, one at a time and on average at most one in
    /// `nanoseconds`, until the standard input ends.
    func writer(_ times: inout [UInt32]) throws -> Result {
        let connection = try Connection(host: host, port: port)
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        var pauseMilliseconds: UInt64 = 0
        let start = now()
        while poll(&input, 1, Int32(pauseMilliseconds)) == 0 {
            let call = put(Scenario.key(Int.random(in: 0..<keys)))
            let began = now()
            var isBegun = false
            while !isBegun || connection.inFlight > 0 {
                isBegun = isBegun || connection.begin(call, began)
                try connection.wire.flush()
                try wait(connection.wire)
                try connection.read(&times)
            }
            let next = start + UInt64(times.count) * nanoseconds
            pauseMilliseconds = (next - min(next, now())) / 1_000_000
        }
        return Result(count: times.count, nanoseconds: now() - start)
    }

    /// 32 bytes.
    private static func key(_ number: Int) -> String {
        let digits = String(number)
        return "key/" + String(repeating: "0", count: 28 - digits.count) + digits
    }

    private func put(_ key: String) -> Call {
        Call(authority: authority, path: Scenario.puts, body: Messages.put(key, value))
    }

    /// Creates watches of all `keys`, and waits for their confirmation.
    private func watches(_ keys: [String]) throws -> Streams {
        let streams = try Streams(host: host, port: port)
        for (number, key) in keys.enumerated() {
            if number % Scenario.watchesOfStream == 0 {
                try streams.wire.flush()
                try streams.read()
                _ = streams.open("/etcdserverpb.Watch/Watch")
            }
            while !streams.say(Messages.watch(key), on: number / Scenario.watchesOfStream) {
                try streams.wire.flush()
                try wait(streams.wire)
                try streams.read()
            }
        }
        while streams.received < keys.count {
            try streams.wire.flush()
            try wait(streams.wire)
            try streams.read()
        }
        return streams
    }

    /// Creates a watch for each key, and keeps them until the signal.
    func idleWatches() throws -> Result {
        let names = (0..<keys).map { "idle/\($0)" }
        let start = now()
        return withExtendedLifetime(try watches(names)) {
            Result(count: keys, nanoseconds: ready() - start)
        }
    }

    /// Puts one key repeatedly with a thousand watchers. The latency ends when the last one has the
    /// event.
    func oneKey(_ times: inout [UInt32]) throws -> Result {
        let events = try watches(Array(repeating: "fan", count: Scenario.watchers))
        let writer = try Connection(host: host, port: port)
        let call = put("fan")
        let start = ready()
        var responses: [UInt32] = []
        var began = start
        while began < start + nanoseconds {
            let wanted = events.received + Scenario.watchers
            guard writer.begin(call, began) else { throw Failure(text: "the window is too small") }
            try writer.wire.flush()
            while events.received < wanted || writer.inFlight > 0 {
                try events.wire.flush()
                try writer.wire.flush()
                try wait(events.wire, writer.wire)
                try events.read()
                try writer.read(&responses)
            }
            let end = now()
            times.append(UInt32(truncatingIfNeeded: (end - began) / 1000))
            began = end
        }
        return Result(count: times.count * Scenario.watchers, nanoseconds: began - start)
    }

    /// Puts all keys concurrently, with one watcher each.
    func manyKeys(_ times: inout [UInt32]) throws -> Result {
        let events = try watches((0..<keys).map { "fan/\($0)" })
        let writer = try Connection(host: host, port: port)
        let calls = (0..<keys).map { put("fan/\($0 * 7919 % keys)") }
        let created = events.received
        let start = ready()
        var sent = 0
        var seen = 0
        var began: [UInt64] = []
        var responses: [UInt32] = []
        var time = start
        while time < start + nanoseconds || seen < sent || writer.inFlight > 0 {
            while sent - seen < Scenario.inFlight, time < start + nanoseconds,
                writer.begin(calls[sent % keys], time)
            {
                began.append(time)
                sent += 1
            }
            try writer.wire.flush()
            try events.wire.flush()
            try wait(events.wire, writer.wire)
            try events.read()
            try writer.read(&responses)
            time = now()
            // Events are approximately in order of revisions, which is exact enough for a
            // percentile.
            while seen < events.received - created {
                times.append(UInt32(truncatingIfNeeded: (time - began[seen]) / 1000))
                seen += 1
            }
        }
        return Result(count: seen, nanoseconds: time - start)
    }

    /// Renews ten thousand leases over one stream, as fast as responses arrive.
    func keepAlive(_ times: inout [UInt32]) throws -> Result {
        try grantLeases()
        let streams = try Streams(host: host, port: port)
        let stream = streams.open("/etcdserverpb.Lease/LeaseKeepAlive")
        let requests = (0..<Scenario.leases).map { Messages.keepAlive(Scenario.firstLease + $0) }
        let start = ready()
        var sent = 0
        var seen = 0
        var began: [UInt64] = []
        var time = start
        while time < start + nanoseconds || seen < sent {
            while sent - seen < Scenario.inFlight, time < start + nanoseconds,
                streams.say(requests[sent % Scenario.leases], on: stream)
            {
                began.append(time)
                sent += 1
            }
            try streams.wire.flush()
            try wait(streams.wire)
            try streams.read()
            time = now()
            while seen < streams.received {
                times.append(UInt32(truncatingIfNeeded: (time - began[seen]) / 1000))
                seen += 1
            }
        }
        return Result(count: seen, nanoseconds: time - start)
    }

    private func grantLeases() throws {
        let connection = try Connection(host: host, port: port)
        var responses: [UInt32] = []
        var sent = 0
        while responses.count < Scenario.leases {
            while connection.inFlight < Scenario.inFlight, sent < Scenario.leases,
                connection.begin(
                    Call(
                        authority: authority, path: "/etcdserverpb.Lease/LeaseGrant",
                        body: Messages.grant(Scenario.firstLease + sent, ttl: 3600)), now())
            {
                sent += 1
            }
            try connection.wire.flush()
            try wait(connection.wire)
            try connection.read(&responses)
        }
    }

    /// Reports that the load can start, and waits for the signal.
    private func ready() -> UInt64 {
        let word = "ready\n"
        _ = write(STDOUT_FILENO, word, word.utf8.count)
        _ = readLine()
        return now()
    }
}

struct Result {
    var count: Int
    var nanoseconds: UInt64
}

/// Waits until one of the connections has data.
func wait(_ wires: Wire...) throws {
    var watched = wires.map { pollfd(fd: $0.descriptor, events: Int16(POLLIN), revents: 0) }
    guard poll(&watched, nfds_t(watched.count), 60_000) > 0 else {
        throw Failure(text: "no response within a minute")
    }
}
