//  Thousands of clients that outlive the members that they are connected to.
//
//  Each line of the standard input has a condition and a time limit in milliseconds. The condition
//  is a revision that the watches must have reached, or "renewed" for a further keep-alive of each
//  lease that is not lost. The answer comes when all clients meet it, or at the time limit. It has:
//  - the monotonic time at which a watch last advanced, in nanoseconds;
//  - the longest time between two keep-alive responses of a lease, in nanoseconds;
//  - the number of clients that do not meet the condition;
//  - the totals of lost leases, wrong events and failed handshakes.

import COpenSSL
import Glibc

final class Fleet {
    /// The interval at which the timers of all clients are checked.
    private static let tickMilliseconds = 50
    /// The number of clients that make their first connection at the same time.
    private static let startingMax = 100

    let options: Options
    let ttl: Int
    /// The most unfinished connections. Further clients wait before they connect.
    let connectingMax: Int
    let sockets: SocketSettings
    /// The number of connections to each port, including unfinished ones.
    var connections: [UInt16: Int] = [:]
    /// The IDs of the clients whose connection is unfinished.
    var connecting: Set<Int> = []
    /// The number of clients whose lease was granted.
    var granted = 0
    var lastAdvance = 0
    var longestGap = 0
    /// Events that were skipped or repeated.
    var wrongEvents = 0
    /// Connections that timed out, or that a member closed before they were established.
    var failedHandshakes = 0
    private let poller = epoll_create1(0)
    private let ids: Range<Int>
    private var clients: [FleetClient] = []
    private var condition: ((FleetClient) -> Bool)?
    private var deadline = 0

    init(_ options: Options) throws {
        self.options = options
        ttl = try options.count("ttl")
        connectingMax = try options.count("connecting")
        // Room for the largest frame with its header.
        sockets = try SocketSettings(options, bufferSize: Wire.frameSize + 9)
        ids = try options.count("first")..<options.count("first") + options.count("clients")
        for port in try options.ports() { connections[port] = 0 }
    }

    /// Runs until the standard input ends.
    func run() throws {
        try poll(EPOLL_CTL_ADD, STDIN_FILENO, for: EPOLLIN, id: 0)
        var events = [epoll_event](repeating: epoll_event(), count: 256)
        var nextTick = 0
        while true {
            while clients.count < min(ids.count, granted + Fleet.startingMax) {
                clients.append(try FleetClient(id: ids.lowerBound + clients.count, fleet: self))
            }
            let count = epoll_wait(
                poller, &events, Int32(events.count), Int32(Fleet.tickMilliseconds))
            for event in events.prefix(max(0, Int(count))) {
                if event.data.u64 != 0 {
                    try clients[Int(event.data.u64) - ids.lowerBound].handle(event.events)
                } else if let line = readLine() {
                    try setCondition(line)
                } else {
                    return
                }
            }
            guard now() >= nextTick else { continue }
            try tick(now())
            nextTick = now() + Fleet.tickMilliseconds * 1_000_000
        }
    }

    /// Sets the event of a descriptor for which the client `id` is called.
    func poll(_ operation: Int32, _ descriptor: Int32, for kind: EPOLL_EVENTS, id: Int) throws {
        var event = epoll_event(events: kind.rawValue, data: .init(u64: UInt64(id)))
        guard epoll_ctl(poller, operation, descriptor, &event) == 0 else {
            throw Failure(text: "epoll_ctl failed: \(String(cString: strerror(errno)))")
        }
    }

    private func setCondition(_ line: String) throws {
        let (words, asked) = (line.split(separator: " "), now())
        guard words.count == 2, let limit = Int(words[1]) else {
            throw Failure(text: "\(line) is not a condition with a time limit")
        }
        deadline = asked + limit * 1_000_000
        if let revision = Int(words[0]) {
            condition = { $0.renewed != nil && $0.revision >= revision }
        } else if words[0] == "renewed" {
            condition = { $0.isLeaseLost || $0.renewed ?? 0 > asked }
        } else {
            throw Failure(text: "\(words[0]) is neither a revision nor the word renewed")
        }
    }

    private func tick(_ time: Int) throws {
        for client in clients where client.due <= time { try client.wake() }
        guard let condition,
            time >= deadline || granted == ids.count && clients.allSatisfy(condition)
        else { return }
        self.condition = nil
        for client in clients { client.checkLease(at: time) }
        let (late, lost) = (
            ids.count - clients.count(where: condition), clients.count { $0.isLeaseLost }
        )
        say("\(lastAdvance) \(longestGap) \(late) \(lost) \(wrongEvents) \(failedHandshakes)")
    }
}
