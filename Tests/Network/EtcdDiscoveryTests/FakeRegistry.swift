//  A discovery service in memory with scripted responses.

import EtcdConfig
import RuntimeCore

@testable import EtcdDiscovery

final class FakeRegistry: DiscoveryRegistry {
    struct State: Sendable {
        var size: String?
        var members: [RegisteredMember] = []
        /// The errors of the next requests, in order.
        var failures: [RegistryFailure] = []
        /// The next registration is stored, but its response is lost.
        var losesResponse = false
        var rejectsDuplicates = true
        /// Members that register during the waits, one at a time.
        var newcomers: [RegisteredMember] = []
        var waits = 0
    }

    let state: Locked<State>

    init(size: String?, members: [RegisteredMember] = []) {
        state = Locked(State(size: size, members: members))
    }

    func size() async throws(RegistryFailure) -> String? {
        let (failure, size) = state.withLock { state in
            (state.failures.isEmpty ? nil : state.failures.removeFirst(), state.size)
        }
        if let failure { throw failure }
        return size
    }

    func registrations() async throws(RegistryFailure) -> Registrations {
        state.withLock { state in
            Registrations(members: state.members, position: UInt64(state.members.count + 1))
        }
    }

    func register(_ member: RegisteredMember) async throws(RegistryFailure) -> Bool {
        let (isNew, isLost) = state.withLock { state in
            let isNew = !state.members.contains { $0.id == member.id }
            if isNew { state.members.append(member) }
            defer { state.losesResponse = false }
            return (isNew || !state.rejectsDuplicates, state.losesResponse)
        }
        if isLost { throw .transient("lost") }
        return isNew
    }

    func waitForEvent(after position: UInt64) async throws(RegistryFailure) {
        state.withLock { state in
            state.waits += 1
            if !state.newcomers.isEmpty { state.members.append(state.newcomers.removeFirst()) }
        }
    }
}

/// Records the waits between attempts.
final class RecordedSleeps: Sendable {
    private let taken = Locked<[Int]>([])
    var all: [Int] { taken.withLock { $0 } }
    func take(_ seconds: Int) { taken.withLock { $0.append(seconds) } }
}

func entries(_ text: String) throws -> [ServerConfig.ClusterEntry] {
    try ServerConfig.ClusterEntry.list(text)
}

func text(_ entries: [ServerConfig.ClusterEntry]) -> String {
    entries.map { "\($0.name)=\($0.url.text)" }.joined(separator: ",")
}
