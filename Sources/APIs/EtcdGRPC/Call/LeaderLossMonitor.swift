//  Ends the calls of clients that require a leader when this member has been without one for some
//  time (Protocol/grpc-v3.md 3). It does not end them at once, because reconnecting to another
//  member costs more than a short wait.

import EtcdAuth
import EtcdMembership
import EtcdNet
package import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import Raft
package import RuntimeCore

/// The member's status, as needed by the checks before a call.
package protocol MemberStatusSource: Sendable {
    var knowsLeader: Bool { get }
    var isLearner: Bool { get }
    var electionMilliseconds: UInt64 { get }
    /// The release of etcd that the member emulates.
    var serverVersion: SemanticVersion { get }
    /// The check of permissions; `nil` while both authentications are disabled.
    var permissionGate: PermissionGate? { get }

    func may(_ duty: Duty) -> Bool
}

extension RequestHandler: MemberStatusSource {
    package var knowsLeader: Bool { status.leader != .none }
    package var isLearner: Bool { members.isLocalLearner }
    package var electionMilliseconds: UInt64 { settings.electionMilliseconds }
    package var serverVersion: SemanticVersion { settings.serverVersion }
    package var permissionGate: PermissionGate? {
        v3.auth.isEnabled || access.hasV2Users ? PermissionGate(handler: self) : nil
    }

    package func may(_ duty: Duty) -> Bool { status.may(duty) }
}

/// A call that can be ended from outside its service.
protocol InterruptibleCall: AnyObject {
    func interrupt(_ status: GRPCStatus)
}

/// Ends the streaming calls of one event loop that require a leader, when the member has lost its
/// leader. Use on that loop only.
final class LeaderLossMonitor: ReplyReceiver {
    /// Consecutive checks without a leader after which the calls end; one check per election
    /// timeout.
    static let missesMax = 3

    private let memberStatus: any MemberStatusSource
    private let dispatcher: ReplyDispatcher
    private var calls: [ObjectIdentifier: any InterruptibleCall] = [:]
    private var misses = 0
    private var isWaiting = false

    init(memberStatus: any MemberStatusSource, dispatcher: ReplyDispatcher) {
        self.memberStatus = memberStatus
        self.dispatcher = dispatcher
    }

    func add(_ call: any InterruptibleCall) {
        calls[ObjectIdentifier(call)] = call
        wait()
    }

    func remove(_ call: any InterruptibleCall) { calls[ObjectIdentifier(call)] = nil }

    private func wait() {
        guard !isWaiting else { return }
        isWaiting = true
        _ = dispatcher.register(self, timeoutMilliseconds: memberStatus.electionMilliseconds)
    }

    func receive(_ reply: Reply, token: UInt64) {}

    func timedOut(token: UInt64) {
        isWaiting = false
        check()
        // There are no checks without calls, so earlier misses do not count.
        if calls.isEmpty { misses = 0 } else { wait() }
    }

    /// Checks for a leader, and ends the calls after too many misses.
    func check() {
        misses = memberStatus.knowsLeader ? 0 : misses + 1
        guard misses >= LeaderLossMonitor.missesMax else { return }
        misses = 0
        let lost = calls
        calls = [:]
        for call in lost.values { call.interrupt(.noLeader) }
    }
}
