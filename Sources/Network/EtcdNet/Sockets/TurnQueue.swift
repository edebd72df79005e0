//  Shares an event loop between connections that have much work and those that have little.

package import NIOCore
import NIOPosix

/// The work that waits for a turn on one event loop. Use on that loop only.
///
/// The queue runs in short rounds, and the event loop reads its sockets between two of them. So a
/// keep-alive waits for one round, even if 400 connections and 2 000 TLS handshakes are queued.
package final class TurnQueue {
    package typealias Turn = () -> Void

    /// The kinds of work. Each has its own share of a round, so that none starves another.
    package enum Kind: Int, CaseIterable {
        /// The next turn of a connection that has more input or output.
        case connection
        /// The decoding of a large request.
        case largeRequest
        /// One step of a TLS handshake.
        case handshake
    }

    private struct Lane {
        var turns = CircularBuffer<Turn>()
        /// The time of the turns that have run without waiting since the last round.
        var promptTime = TimeAmount.zero
    }

    /// The time after which a connection should queue the rest of its work.
    package static let turnTime = TimeAmount.microseconds(500)
    /// The delay of a round. NIO reads its sockets only when no task is due. Reading takes about as
    /// long as this delay, so no time is lost.
    package static let delay = TimeAmount.microseconds(5)
    /// The most time for each kind of work in one round.
    private static let shareMax = TimeAmount.milliseconds(10)

    private static let current = ThreadSpecificVariable<NIOLoopBoundBox<TurnQueue>>()

    /// Tells the queue of each event loop when that loop is about to read its sockets.
    struct PollObserver: NIOEventLoopMetricsDelegate {
        func processedTick(info: NIOEventLoopTickInfo) {
            current.currentValue?.value.awaitsPoll = false
        }
    }

    private let eventLoop: any EventLoop
    private let isObserved: Bool
    private var lanes = Kind.allCases.map { _ in Lane() }
    private var hasRound = false
    private var awaitsPoll = false

    private init(eventLoop: any EventLoop, isObserved: Bool) {
        self.eventLoop = eventLoop
        self.isObserved = isObserved
    }

    /// Creates the queue of the calling event loop, whose group must have a `PollObserver`.
    static func install(on eventLoop: any EventLoop) {
        let queue = TurnQueue(eventLoop: eventLoop, isObserved: true)
        current.currentValue = NIOLoopBoundBox(queue, eventLoop: eventLoop)
    }

    /// Returns the queue that all listeners on the calling event loop share. A loop that is not one
    /// of `EventLoops` gets a new queue.
    package static func of(_ eventLoop: any EventLoop) -> TurnQueue {
        if let shared = current.currentValue, shared.eventLoop === eventLoop { return shared.value }
        return TurnQueue(eventLoop: eventLoop, isObserved: false)
    }

    /// Queues the next turn of a connection.
    package func append(_ turn: @escaping Turn) {
        lanes[Kind.connection.rawValue].turns.append(turn)
        scheduleRound()
    }

    /// Runs work that may take milliseconds: at once, or later if its kind has used up its time.
    package func run(_ kind: Kind, _ turn: @escaping Turn) {
        let lane = kind.rawValue
        if lanes[lane].turns.isEmpty, lanes[lane].promptTime < Self.turnTime {
            let start = eventLoop.now
            turn()
            lanes[lane].promptTime += eventLoop.now - start
            if lanes[lane].promptTime < Self.turnTime { return }
        } else {
            lanes[lane].turns.append(turn)
        }
        scheduleRound()
    }

    private func scheduleRound() {
        if exchange(&hasRound, with: true) { return }
        let since = eventLoop.now
        // The delay begins after the tasks that are queued already.
        eventLoop.assumeIsolated().execute {
            self.awaitsPoll = self.isObserved
            self.setTimer(in: Self.delay, waitingSince: since)
        }
    }

    private func setTimer(in delay: TimeAmount, waitingSince since: NIODeadline) {
        eventLoop.assumeIsolated().scheduleTask(in: delay) { [self] in
            if awaitsPoll {
                return setTimer(in: min(delay * 2, Self.turnTime), waitingSince: since)
            }
            // The share grows with the loop's other work, which must not starve this queue.
            let half = TimeAmount.nanoseconds((eventLoop.now - since).nanoseconds / 2)
            runRound(share: min(max(half, Self.turnTime), Self.shareMax))
        }
    }

    private func runRound(share: TimeAmount) {
        for lane in lanes.indices {
            let end = eventLoop.now + share
            for _ in 0..<lanes[lane].turns.count {
                let turn = lanes[lane].turns.removeFirst()
                turn()
                if eventLoop.now >= end { break }
            }
            lanes[lane].promptTime = .zero
        }
        hasRound = false
        if lanes.contains(where: { !$0.turns.isEmpty }) { scheduleRound() }
    }
}
