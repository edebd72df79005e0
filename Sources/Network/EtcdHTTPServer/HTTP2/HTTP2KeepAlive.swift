//  Keep-alive pings of HTTP/2 connections: limits the pings of clients, and pings clients from
//  which nothing arrives (Protocol/grpc-v3.md 4).

import NIOCore

/// Settings for the HTTP/2 connections of a listener. Times in milliseconds.
package struct HTTP2Settings: Sendable {
    /// Maximum concurrent requests of one connection.
    package var concurrentStreams = HTTP2Limits.concurrentStreams
    /// Minimum interval of a client's pings while it has open requests.
    package var clientPingMilliseconds: UInt64 = 5_000
    /// Whether `clientPingMilliseconds` also applies to TLS connections. etcd ports that serve both
    /// gRPC and HTTP over TLS use Go's HTTP server, which permits any number of pings, and clients
    /// rely on it.
    package var limitsPingsOverTLS = false
    /// Time without input after which the client is pinged; 0 for never.
    package var pingMilliseconds: UInt64 = 2 * 3_600_000
    /// Time without input after that ping at which the connection is closed.
    package var pingTimeoutMilliseconds: UInt64 = 20_000

    package init() {}
}

/// Counts the pings of one client that arrive too early, with the rules of grpc-go.
struct ClientPings {
    /// The connection closes after more early pings than this.
    static let strikesMax = 2
    /// Minimum interval of pings without open requests.
    static let idleMilliseconds: Int64 = 2 * 3_600_000

    private let minimumInterval: TimeAmount
    private var last: NIODeadline?
    private var strikes = 0
    /// Whether a HEADERS or DATA frame was sent since the last ping.
    private var hasResponded = false

    init(shortestMilliseconds: UInt64) {
        minimumInterval = .milliseconds(Int64(clamping: shortestMilliseconds))
    }

    /// Permits the next ping and resets the count, because a HEADERS or DATA frame was sent.
    mutating func responseSent() { hasResponded = true }

    /// Counts a ping. Returns false if there were too many.
    mutating func admitsPing(now: NIODeadline, hasStreams: Bool) -> Bool {
        defer { last = now }
        if hasResponded {
            hasResponded = false
            strikes = 0
            return true
        }
        let distance = hasStreams ? minimumInterval : .milliseconds(ClientPings.idleMilliseconds)
        if let last, last + distance > now { strikes += 1 }
        return strikes <= ClientPings.strikesMax
    }
}

/// Decides when to ping a client from which nothing arrives, and when to close its connection.
struct ServerPings {
    enum Step: Equatable {
        case wait(TimeAmount)
        case ping(thenWait: TimeAmount)
        case close
    }

    private let interval: TimeAmount
    private let timeout: TimeAmount
    private var lastReceived: NIODeadline
    private var pingSent: NIODeadline?

    init(_ settings: HTTP2Settings, now: NIODeadline) {
        interval = .milliseconds(Int64(clamping: settings.pingMilliseconds))
        timeout = .milliseconds(Int64(clamping: settings.pingTimeoutMilliseconds))
        lastReceived = now
    }

    mutating func inputReceived(now: NIODeadline) { lastReceived = now }

    /// Returns the next step. Call it again after the returned time.
    mutating func next(now: NIODeadline) -> Step {
        if let sent = pingSent, lastReceived < sent {
            let end = sent + timeout
            return end <= now ? .close : .wait(end - now)
        }
        pingSent = nil
        let due = lastReceived + interval
        if due > now { return .wait(due - now) }
        pingSent = now
        return .ping(thenWait: timeout)
    }
}
