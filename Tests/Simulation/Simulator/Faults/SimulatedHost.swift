//  Tasks beside the roles of a replica: their timers, and their requests to members.

import EtcdRequests
import EtcdStateMachine
import RuntimeCore

/// The process in which a task runs. Nothing happens in it during a pause, or after its end.
struct SimulatedHost {
    typealias Action<Value> = (Value) throws -> Void

    unowned let cluster: SimulatedCluster
    let clock: SimulatedClock
    /// Returns the end of the last pause; `nil` if the process has ended.
    let pausedUntil: () -> UInt64?
    /// Called after each step of a procedure; returns false if the process has crashed in it.
    var survivesStep: () throws -> Bool = { true }

    func after(_ nanoseconds: UInt64, _ action: @escaping () throws -> Void) {
        cluster.after(nanoseconds) {
            guard let end = pausedUntil() else { return }
            if end > cluster.time.now {
                after(end - cluster.time.now, action)
            } else {
                try action()
            }
        }
    }

    /// Plans an action for a time of the host's own clock, if there is one.
    func wake(at instant: Instant?, _ action: @escaping () throws -> Void) {
        guard let time = instant.map(clock.time(of:)) else { return }
        after(time - min(time, cluster.time.now), action)
    }

    /// Starts a procedure that has no `wakeAt` while it waits for a response.
    ///
    /// - Parameter perform: executes a query, and calls `respond` if it has a response.
    func drive<Body: Procedure>(
        _ procedure: Body, _ event: Body.Event = .wake,
        perform: @escaping (Body.Query, _ respond: @escaping Action<Body.Event>) throws -> Void,
        done: @escaping Action<Body.Outcome> = { _ in }
    ) throws {
        var procedure = procedure
        let step = procedure.run(event, now: clock.monotonic())
        guard try survivesStep() else { return }
        if case .finish(let outcome) = step { return try done(outcome) }
        let resume: Action<Body.Event> = { [procedure] in
            try drive(procedure, $0, perform: perform, done: done)
        }
        wake(at: procedure.wakeAt) { try resume(.wake) }
        if case .ask(let query) = step { try perform(query, resume) }
    }
}

extension SimulatedCluster {
    func after(_ nanoseconds: UInt64, _ action: @escaping () throws -> Void) {
        agenda.plan(.action(action), at: time.now + nanoseconds)
    }

    /// Returns the present process of a member as a host.
    func host(_ member: SimulatedMember) -> SimulatedHost {
        let incarnation = member.process?.incarnation
        return SimulatedHost(cluster: self, clock: member.clock) {
            member.process.flatMap { $0.incarnation == incarnation ? $0.pausedUntil : nil }
        }
    }
}

/// Requests to members, each of which ends with a reply, an error or a timeout.
final class SimulatedCalls {
    typealias Request = (RequestHandler, ReplyAddress) -> Result<RequestID, ServerError>
    typealias Completion = (Result<Reply, ServerError>) throws -> Void

    private static let pollNanoseconds: UInt64 = 20_000_000
    private static let timeoutNanoseconds: UInt64 = 7_000_000_000

    private unowned let cluster: SimulatedCluster
    private let port: SimulatedReplyPort
    private var lastToken: UInt64 = 0
    private var replies: [UInt64: Reply] = [:]

    init(portNumber: Int, cluster: SimulatedCluster) {
        self.cluster = cluster
        port = SimulatedReplyPort(number: portNumber)
    }

    /// Sends a request to the present process of a member, which receives it after its pause.
    func send(
        to member: SimulatedMember, _ request: @escaping Request,
        then completion: @escaping Completion
    ) {
        lastToken += 1
        let address = ReplyAddress(port: port, token: lastToken)
        let host = cluster.host(member)
        host.after(0) { [self] in
            guard let handler = member.process?.handler,
                case .failure(let error) = request(handler, address)
            else { return }
            replies[address.token] = .failed(error)
        }
        poll(address.token, host, until: cluster.time.now + Self.timeoutNanoseconds, completion)
    }

    private func poll(
        _ token: UInt64, _ host: SimulatedHost, until limit: UInt64,
        _ completion: @escaping Completion
    ) {
        cluster.after(Self.pollNanoseconds) { [self] in
            for arrived in port.take() { replies[arrived.token] = arrived.reply }
            switch replies.removeValue(forKey: token) {
            case .failed(let error)?: try completion(.failure(error))
            case let reply?: try completion(.success(reply))
            case nil where host.pausedUntil() == nil: try completion(.failure(.stopped))
            case nil where cluster.time.now >= limit: try completion(.failure(.timeout))
            case nil: poll(token, host, until: limit, completion)
            }
        }
    }
}
