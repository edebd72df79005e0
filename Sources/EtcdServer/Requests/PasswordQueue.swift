//  Shares the threads that hash and compare passwords among clients. Any client can request a
//  comparison, so that a flood of logins must not keep others from logging in.

import DequeModule
import RuntimeCore
import Synchronization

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

/// Runs work on a pool. Hosts take turns, within a host its users, and within a user its
/// connections. Shared by all event loops.
final class PasswordQueue: Sendable {
    private struct Job {
        let address: ReplyAddress
        let work: @Sendable () -> Void
    }

    /// A queue with jobs, or with queues that take turns.
    private struct Lane {
        private var jobs: Deque<Job> = []
        private var lanes: [String: Lane] = [:]
        private var turns: [String] = []
        private(set) var count = 0

        mutating func append(_ job: Job, at path: ArraySlice<String>) {
            count += 1
            guard let name = path.first else { return jobs.append(job) }
            if lanes[name] == nil { turns.append(name) }
            lanes[name, default: Lane()].append(job, at: path.dropFirst())
        }

        /// Removes the job whose turn it is. The lane must not be empty.
        mutating func removeNext() -> Job? {
            count -= 1
            guard let name = turns.first else { return jobs.popFirst() }
            turns.append(turns.removeFirst())
            defer { removeIfEmpty(name) }
            return lanes[name]?.removeNext()
        }

        /// Removes the newest job of the longest lane. The lane must not be empty.
        mutating func removeExcess() -> Job? {
            count -= 1
            let longest = lanes.values.map(\.count).max()
            guard let name = turns.last(where: { lanes[$0]?.count == longest }) else {
                return jobs.popLast()
            }
            defer { removeIfEmpty(name) }
            return lanes[name]?.removeExcess()
        }

        private mutating func removeIfEmpty(_ name: String) {
            guard lanes[name]?.count == 0 else { return }
            lanes[name] = nil
            turns.removeAll { $0 == name }
        }
    }

    private let pool: any BackgroundPool
    private let limit: Int
    private let waiting = Mutex(Lane())

    /// - Parameter limit: the maximum of waiting jobs.
    init(on pool: any BackgroundPool, limit: Int) {
        self.pool = pool
        self.limit = limit
    }

    /// Queues `work`. Beyond the limit, the requester with the most jobs loses its newest one,
    /// possibly this one: the job's address receives `tooManyRequests`, and its work is not called.
    func submit(
        for requester: PasswordRequester, address: ReplyAddress,
        _ work: @escaping @Sendable () -> Void
    ) {
        let excess: Job? = waiting.withLock { waiting in
            waiting.append(Job(address: address, work: work), at: requester.path[...])
            return waiting.count > limit ? waiting.removeExcess() : nil
        }
        if let address = excess?.address {
            address.port.deliver([
                AddressedReply(token: address.token, reply: .failed(.tooManyRequests))
            ])
        } else {
            pool.submit { self.waiting.withLock { $0.removeNext() }?.work() }
        }
    }
}
