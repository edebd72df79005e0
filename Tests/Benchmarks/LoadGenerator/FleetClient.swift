//  One client of a fleet: a connection with a lease, and a watch on the prefix "key/".
//
//  When it loses its connection, it tries each member once, and then waits for gRPC's backoff. It
//  prefers the member with the fewest connections, as a load balancer would. Like etcd's Go client,
//  it does not resume TLS sessions.

import COpenSSL
import Glibc

final class FleetClient {
    /// The values of gRPC's connection backoff.
    private static let connectTimeout = 20 * Load.second
    private static let backoff = (multiplier: 1.6, jitter: 0.8...1.2, secondsMax: 120.0)
    /// After this time, etcd's Go client retries an unanswered keep-alive, or reopens its stream.
    private static let retryInterval = Load.second / 2
    /// One address has too few ports for all clients.
    private static let sourceAddresses = 64

    /// When `wake` must be called.
    private(set) var due = 0
    /// The revision up to which the watch has received all events; 0 before its first creation.
    private(set) var revision = 0
    /// When the lease was granted or last renewed.
    private(set) var renewed: Int?
    /// Whether a member did not know the lease, or no member renewed it for a whole TTL.
    private(set) var isLeaseLost = false
    private let id: Int
    /// Each attempt to grant the lease has another ID, because a failed one may have been applied.
    private var leaseID: Int
    private unowned let fleet: Fleet
    private var socket: Socket?
    private var connection: Connection?
    private var keepAlives: Stream?
    private var watch: Stream?
    private var grant: Stream?
    private var nextKeepAlive = 0
    private var triedPorts: [UInt16] = []
    private var backoffSeconds = 1.0

    init(id: Int, fleet: Fleet) throws {
        self.id = id
        leaseID = id
        self.fleet = fleet
        try reconnect()
    }

    private var isEstablished: Bool { connection?.wire.isEstablished ?? false }

    /// Handles the events that epoll has reported for the socket.
    func handle(_ events: UInt32) throws {
        guard let socket else { return }
        if connection == nil {
            guard events & EPOLLERR.rawValue == 0 else { return try reconnect() }
            try socket.connected()
            try fleet.poll(EPOLL_CTL_MOD, socket.descriptor, for: EPOLLIN, id: id)
            connection = Connection(
                socket, path: Load.keepAlive, kind: .stream, options: fleet.options)
            connection?.onMessage = { try self.receive($1.dropFirst(5), on: $0) }
            connection?.onEnd = { try self.ended($0, succeeded: $1) }
        }
        try exchange { connection in
            let wasEstablished = isEstablished
            try connection.read()
            guard isEstablished, !wasEstablished else { return }
            fleet.connecting.remove(id)
            triedPorts = []
            backoffSeconds = 1
            try sendRequests(on: connection)
        }
    }

    func wake() throws {
        if isEstablished {
            return try exchange { connection in
                // A client with its own processor would have read a response before any retry.
                try connection.read()
                try sendRequests(on: connection)
            }
        }
        if socket == nil, fleet.connecting.count == fleet.connectingMax { return }
        if socket != nil { fleet.failedHandshakes += 1 }
        try reconnect()
    }

    /// Gives the lease up if it was not renewed for its TTL, as etcd's Go client does.
    func checkLease(at time: Int) {
        guard let renewed, !isLeaseLost else { return }
        fleet.longestGap = max(fleet.longestGap, time - renewed)
        isLeaseLost = time - renewed > fleet.ttl * Load.second
    }

    /// Runs `step`, and sends its output, which is too short to fill the socket.
    private func exchange(_ step: (Connection) throws -> Void) throws {
        guard let connection else { return }
        do {
            try step(connection)
            try connection.flush()
        } catch is Disconnected {
            if !isEstablished { fleet.failedHandshakes += 1 }
            try reconnect()
        }
    }

    private func reconnect() throws {
        if let socket { fleet.connections[socket.port, default: 0] -= 1 }
        socket = nil
        connection = nil
        keepAlives = nil
        watch = nil
        grant = nil
        fleet.connecting.remove(id)
        due = 0
        guard fleet.connecting.count < fleet.connectingMax else { return }
        let untried = fleet.connections.lazy.filter { !self.triedPorts.contains($0.key) }
        guard let port = untried.min(by: { $0.value < $1.value })?.key else {
            due = now() + Int(backoffSeconds * .random(in: Self.backoff.jitter) * 1e9)
            backoffSeconds = min(backoffSeconds * Self.backoff.multiplier, Self.backoff.secondsMax)
            triedPorts = []
            return
        }
        let next = try Socket(port: port, fleet.sockets, source: UInt32(id % Self.sourceAddresses))
        try fleet.poll(EPOLL_CTL_ADD, next.descriptor, for: EPOLLOUT, id: id)
        socket = next
        fleet.connecting.insert(id)
        triedPorts.append(port)
        fleet.connections[port, default: 0] += 1
        due = now() + Self.connectTimeout
    }

    /// Opens the streams that are missing, and sends a keep-alive if one is due.
    private func sendRequests(on connection: Connection) throws {
        try leaveIfDrained()
        let (time, stream) = (now(), keepAlives ?? connection.open())
        keepAlives = stream
        func open(_ path: String, _ kind: Connection.Kind, _ request: [UInt8]) -> Stream {
            let stream = connection.open("/etcdserverpb." + path, kind)
            connection.send(request, on: stream, at: time)
            return stream
        }
        if watch == nil {
            let start = revision == 0 ? 0 : revision + 1
            watch = open("Watch/Watch", .stream, Messages.watch("key/", end: "key0", from: start))
        }
        if renewed == nil, grant == nil {
            leaseID += 1 << 32
            grant = open("Lease/LeaseGrant", .call, Messages.grant(leaseID, ttl: fleet.ttl))
        } else if renewed != nil, nextKeepAlive <= time {
            checkLease(at: time)
            if !isLeaseLost { connection.send(Messages.keepAlive(leaseID), on: stream, at: time) }
        }
        due = nextKeepAlive > time ? nextKeepAlive : time + Self.retryInterval
    }

    /// After GOAWAY, gRPC keeps its open streams, but needs a new connection for a new one.
    private func leaveIfDrained() throws {
        guard connection?.wire.isDraining == true, watch == nil || keepAlives == nil else { return }
        throw Disconnected(description: "the server sent GOAWAY")
    }

    private func ended(_ stream: Stream, succeeded: Bool) throws {
        if stream === grant, succeeded {
            renewed = now()
            fleet.granted += 1
        }
        if stream === grant { grant = nil }
        if stream === watch { watch = nil }
        if stream === keepAlives { keepAlives = nil }
        due = min(due, now() + Self.retryInterval)
        try leaveIfDrained()
    }

    private func receive(_ response: ArraySlice<UInt8>, on stream: Stream) throws {
        if stream === watch { return try receiveFromWatch(response) }
        let (time, ttl) = (now(), Messages.integer(at: [3], of: response))
        checkLease(at: time)
        if ttl <= 0 { isLeaseLost = true }
        renewed = time
        nextKeepAlive = time + ttl * Load.second / 3
    }

    /// Every revision must change exactly one watched key, so that a gap shows a missed event.
    private func receiveFromWatch(_ response: ArraySlice<UInt8>) throws {
        try Messages.forEachField(of: response) { field, _, event in
            switch field {
            case 3 where revision == 0: revision = Messages.integer(at: [1, 3], of: response)
            case 4: throw Failure(text: "the server cancelled a watch")
            case 11:
                let modified = Messages.integer(at: [2, 3], of: event)
                fleet.wrongEvents += abs(modified - revision - 1)
                revision = modified
            default: return
            }
            fleet.lastAdvance = now()
        }
    }
}
