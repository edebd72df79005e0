//  Shares the threads that hash and compare passwords among clients. Any client can request a
//  comparison, so that a flood of logins must not keep others from logging in.

import DequeModule
import EtcdStateMachine
import RuntimeCore

/// The source of a request with a password.
package struct PasswordRequester: Sendable {
    /// The host, the user and the connection.
    fileprivate let path: [String]

    /// - Parameter user: the name of an existing user, which bounds its length; empty for a new
    ///   password.
    package init(remoteAddress: String, user: String = "") {
        let host = remoteAddress.lastIndex(of: ":").map { String(remoteAddress[..<$0]) }
        path = [host ?? remoteAddress, user, remoteAddress]
    }
}

/// Runs work on a pool, in round-robin order at three levels: among hosts, among the users of a
/// host, and among the connections of a user. Shared by all event loops.
final class PasswordQueue: Sendable {
    private struct Job {
        let address: ReplyAddress
        let weight: Int
        let work: @Sendable () -> Void
    }

    /// A node of that tree. A connection has jobs; the levels above it have lanes.
    private struct Lane {
        private var jobs: Deque<Job> = []
        private var lanes: [String: Lane] = [:]
        /// The names of `lanes`; the first is served next.
        private var order: [String] = []
        private(set) var count = 0

        mutating func append(_ job: Job, at path: ArraySlice<String>) {
            count += 1
            guard let name = path.first else { return jobs.append(job) }
            if lanes[name] == nil { order.append(name) }
            lanes[name, default: Lane()].append(job, at: path.dropFirst())
        }

        /// Removes the next job in round-robin order. The lane must not be empty.
        mutating func removeNext() -> Job? {
            count -= 1
            guard let name = order.first else { return jobs.popFirst() }
            order.append(order.removeFirst())
            defer { removeIfEmpty(name) }
            return lanes[name]?.removeNext()
        }

        /// Removes the newest job of the longest lane. The lane must not be empty.
        mutating func removeExcess() -> Job? {
            count -= 1
            let longest = lanes.values.map(\.count).max()
            guard let name = order.last(where: { lanes[$0]?.count == longest }) else {
                return jobs.popLast()
            }
            defer { removeIfEmpty(name) }
            return lanes[name]?.removeExcess()
        }

        private mutating func removeIfEmpty(_ name: String) {
            guard lanes[name]?.count == 0 else { return }
            lanes[name] = nil
            order.removeAll { $0 == name }
        }
    }

    /// The weight of a job that retains its request; that of a v3 login, which does not, is 1.
    private static let requestWeight = 8

    private let pool: any BackgroundPool
    private let weightMax: Int
    private let waiting = Locked((lane: Lane(), weight: 0))

    /// - Parameter limit: the maximum of waiting jobs that retain their requests.
    init(on pool: any BackgroundPool, limit: Int) {
        self.pool = pool
        weightMax = limit * Self.requestWeight
    }

    /// Queues `work`. Beyond the limit, the requester with the most jobs loses its newest one,
    /// possibly this one: the job's address receives `tooManyRequests`, and its work is not called.
    func submit(
        for requester: PasswordRequester, address: ReplyAddress, retainsRequest: Bool = true,
        _ work: @escaping @Sendable () -> Void
    ) {
        let job = Job(address: address, weight: retainsRequest ? Self.requestWeight : 1, work: work)
        let excess: [Job] = waiting.withLock { waiting in
            waiting.lane.append(job, at: requester.path[...])
            waiting.weight += job.weight
            var excess: [Job] = []
            while waiting.weight > weightMax, let removed = waiting.lane.removeExcess() {
                waiting.weight -= removed.weight
                excess.append(removed)
            }
            return excess
        }
        for job in excess { job.address.deliver(.failed(.tooManyRequests)) }
        // The pool has one call for each job. If a job was removed, its call serves the new one.
        if excess.isEmpty { pool.submit { self.removeNext()?.work() } }
    }

    private func removeNext() -> Job? {
        waiting.withLock { waiting in
            guard waiting.lane.count > 0, let job = waiting.lane.removeNext() else { return nil }
            waiting.weight -= job.weight
            return job
        }
    }
}
