//  Ends the streams of clients that require a leader when the proxy finds none.

import EtcdClient
import EtcdGRPC
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

/// Asks the cluster every second whether it has a leader. If it has none, ends the streams whose
/// clients require a leader. Use on the event loop of `client` only.
///
/// A member reports the loss of its leader only on open calls, so this check is needed for idle
/// clients. An unreachable member does not count as a lost leader: it may just be restarting, and
/// etcd's client never resumes a watch that has ended with "no leader".
final class LeaderCheck: GRPCClientCallDelegate {
    private static let interval = TimeAmount.seconds(1)
    /// Streams end after this time without a leader. It is longer than an election, and than
    /// connecting to another member.
    private static let leaderlessTimeMax = TimeAmount.seconds(5)

    private let client: Client
    /// The streams that require a leader. Checks run as long as there are any.
    private var streams: [(isOpen: () -> Bool, interrupt: (GRPCStatus) -> Void)] = []
    /// Every check after this time has reported that there is no leader.
    private var leaderlessSince = NIODeadline.now()

    init(_ client: Client) { self.client = client }

    func add<Reply>(_ call: ServerCall<Reply>) {
        if streams.isEmpty {
            leaderlessSince = .now()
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
        if status != .noLeader { leaderlessSince = .now() }
        if NIODeadline.now() - leaderlessSince > Self.leaderlessTimeMax {
            for stream in streams { stream.interrupt(.noLeader) }
        }
        streams.removeAll { !$0.isOpen() }
        if !streams.isEmpty { scheduleCheck() }
    }
}
