//  Ends the streams of clients that require a leader when the proxy finds none.

import EtcdClient
import EtcdGRPC
import EtcdNet
import NIOCore
import RuntimeCore

/// A member reports the loss of its leader only on open calls. This check also covers idle clients.
/// A member that cannot be reached says nothing about the leader, and may just be restarting;
/// etcd's client would end its watches for good. Confined to the event loop of its client.
final class LeaderCheck: GRPCClientCallDelegate {
    private static let interval = TimeAmount.seconds(1)
    /// Longer than an election, or than the move to another member.
    private static let patience = TimeAmount.seconds(5)

    private let client: Client
    /// Checks run as long as this is not empty.
    private var streams: [(isOpen: () -> Bool, interrupt: (GRPCStatus) -> Void)] = []
    /// When a check has last had another result than that there is no leader.
    private var lastDoubt = NIODeadline.now()

    init(_ client: Client) { self.client = client }

    func add<Reply>(_ call: ServerCall<Reply>) {
        if streams.isEmpty {
            lastDoubt = .now()
            scheduleCheck()
        }
        streams.append(
            ({ [weak call] in call?.isOpen ?? false }, { [weak call] in call?.interrupt($0) }))
    }

    private func scheduleCheck() {
        client.loop.assumeIsolated().scheduleTask(in: Self.interval) {
            let options = CallOptions(deadline: .now() + Self.interval, requiresLeader: true)
            self.client.channel.begin(
                .healthCheck, OpaqueMessage(), options: options, receiver: self)
        }
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) {}

    func ended(_ status: GRPCStatus) {
        if status != .noLeader { lastDoubt = .now() }
        if NIODeadline.now() - lastDoubt > Self.patience {
            for stream in streams { stream.interrupt(.noLeader) }
        }
        streams.removeAll { !$0.isOpen() }
        if !streams.isEmpty { scheduleCheck() }
    }
}
