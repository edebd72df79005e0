//  Shares the threads that hash and compare passwords fairly among clients. Anyone can send an
//  Authenticate request, and a flood of them must not keep other clients from authenticating.

import DequeModule
import EtcdStateMachine
import RuntimeCore

/// The source of a request with a password.
package struct PasswordRequester: Sendable {
    /// The requester's position in the queue's tree: its host, its user and its connection.
    fileprivate let path: [String]

    /// Creates a requester.
    ///
    /// - Parameter user: the name of an existing user, so that its length is bounded; empty for a
    ///   request that sets a new password.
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

    /// A node in the tree of hosts, users and connections. A connection has jobs; a host or a user
    /// has child lanes.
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

    /// The weight of a job that keeps its whole request in memory. A v3 Authenticate request does
    /// not, and has the weight 1.
    private static let requestWeight = 8

    private let pool: any BackgroundPool
    private let weightMax: Int
    private let waiting = Locked((lane: Lane(), weight: 0))

    /// Creates a queue.
    ///
    /// - Parameter limit: the maximum number of waiting jobs that keep their requests in memory.
    init(on pool: any BackgroundPool, limit: Int) {
        self.pool = pool
        weightMax = limit * Self.requestWeight
    }

    /// Queues `work`. If the queue is over its limit, the newest job of the requester with the most
    /// jobs is dropped, which may be this job. A dropped job is not run, and its address receives
    /// `tooManyRequests`.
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
