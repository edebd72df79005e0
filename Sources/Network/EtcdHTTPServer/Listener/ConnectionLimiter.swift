//  Limits the connections of a listener: pauses accepting while there are too many, and after
//  accepting has failed because the process has no file descriptors left.

package import EtcdNet
import NIOCore

/// Room for connections that any of several listeners may accept beyond its own limit.
package struct SharedConnections: Sendable {
    fileprivate final class State {
        var room: Int
        var limiters: [ConnectionLimiter] = []

        init(room: Int) { self.room = room }
    }

    package let count: Int
    fileprivate let state: NIOLoopBoundBox<State>

    /// - Parameter loops: those of the listeners, which all accept on the first one.
    package init(count: Int, loops: EventLoops) {
        self.count = count
        state = .makeBoxSendingValue(State(room: count), eventLoop: loops.all[0])
    }
}

/// The first handler of a listening channel, which counts connections and pauses accepting. Use on
/// the accepting event loop only.
final class ConnectionLimiter: ChannelDuplexHandler {
    typealias InboundIn = any Channel
    typealias InboundOut = any Channel
    typealias OutboundIn = Never

    /// How often a full listener tries to make room.
    static let roomInterval = TimeAmount.milliseconds(100)
    /// How often a busy listener checks whether it can accept again.
    private static let busyInterval = TimeAmount.milliseconds(1)

    private let maxConnections: Int
    private let shared: SharedConnections.State
    private let balancer: ConnectionBalancer
    /// Called when any listener has taken the last of the shared room, and repeatedly from then on.
    private let makeRoom: () -> Void
    /// Returns whether the accepted connections have more work than the event loops can do.
    private let isBusy: () -> Bool
    private var hasTimer = false
    private var context: ChannelHandlerContext?
    private(set) var connections = 0
    private var holdsRead = false
    private var isRetrying = false
    private var whenEmpty: [() -> Void] = []

    init(
        maxConnections: Int, shared: SharedConnections?, balancer: ConnectionBalancer,
        makeRoom: @escaping () -> Void, isBusy: @escaping () -> Bool
    ) {
        self.isBusy = isBusy
        self.makeRoom = makeRoom
        self.maxConnections = maxConnections
        self.shared = shared?.state.value ?? SharedConnections.State(room: 0)
        self.balancer = balancer
    }

    private var hasRoom: Bool { connections < maxConnections || shared.room > 0 }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        shared.limiters.append(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        shared.limiters.removeAll { $0 === self }
    }

    func read(context: ChannelHandlerContext) {
        holdsRead = true
        resume()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        connections += 1
        if connections > maxConnections { shared.room -= 1 }
        let accepted = unwrapInboundIn(data)
        let loop = accepted.eventLoop
        balancer.opened(on: loop)
        accepted.closeFuture.hop(to: context.eventLoop).assumeIsolated().whenComplete { _ in
            self.balancer.closed(on: loop)
            self.connectionClosed()
        }
        context.fireChannelRead(data)
        makeRoomIfFull()
    }

    private func makeRoomIfFull() {
        if !hasRoom { for limiter in shared.limiters { limiter.makeRoom() } }
    }

    /// Pauses accepting after an error, such as a lack of file descriptors or memory. Accepting
    /// resumes after a delay, when connections may have closed. `autoRead` is disabled meanwhile,
    /// because the channel would otherwise retry immediately.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !isRetrying else { return }
        isRetrying = true
        setReading(false, context)
        let delay = TimeAmount.milliseconds(HTTPServerLimits.acceptRetryMilliseconds)
        context.eventLoop.assumeIsolated().scheduleTask(in: delay) {
            self.isRetrying = false
            if let context = self.context { self.setReading(true, context) }
        }
    }

    private func setReading(_ isReading: Bool, _ context: ChannelHandlerContext) {
        // Fails only if the channel is closed.
        try? context.channel.syncOptions?.setOption(.autoRead, value: isReading)
    }

    private func connectionClosed() {
        if connections > maxConnections { shared.room += 1 }
        connections -= 1
        for limiter in shared.limiters { limiter.resume() }
        guard connections == 0 else { return }
        let callbacks = whenEmpty
        whenEmpty = []
        for callback in callbacks { callback() }
    }

    private func resume() {
        guard holdsRead, !isRetrying, let context else { return }
        if hasRoom, !isBusy() {
            holdsRead = false
            return context.read()
        }
        if exchange(&hasTimer, with: true) { return }
        let delay = hasRoom ? Self.busyInterval : Self.roomInterval
        context.eventLoop.assumeIsolated().scheduleTask(in: delay) {
            self.hasTimer = false
            self.makeRoomIfFull()
            self.resume()
        }
    }

    /// Calls `callback` when no connection is open: immediately or later, on this event loop.
    func notifyWhenEmpty(_ callback: @escaping () -> Void) {
        if connections == 0 { callback() } else { whenEmpty.append(callback) }
    }
}
