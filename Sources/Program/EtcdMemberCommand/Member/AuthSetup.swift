//  Enables authentication before a member with a root password serves its first client.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdAuth
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdProto
import EtcdRequests
import EtcdStateMachine
import Logging
import NIOCore
import RuntimeCore

/// Gives root the password and the role root, and enables authentication, unless it is enabled.
///
/// The requests are those of an anonymous client, so every member rejects them from the entry on
/// that enables authentication. A member that lags can therefore never reset a later password. Each
/// step may be repeated, so several members can run this at once, and a kill loses nothing.
struct AuthSetup: Sendable {
    private static let pause = Duration.milliseconds(50)
    private static let patience = Duration.seconds(3)
    private static let reminder = Duration.seconds(60)

    let password: String
    let parts: MemberComponents
    let systemd: ServiceManager
    let logger: Logger

    private var auth: AuthRequests { parts.handler.auth }
    private var store: AuthStore { parts.handler.v3.auth }

    /// Returns true when this member has applied the entry that enables authentication, and false
    /// if the task is cancelled. Call it after the member has caught up with its cluster.
    func run() async -> Bool {
        var warningAt = ContinuousClock.now + Self.patience
        var pause = Self.pause
        while !store.isEnabled {
            guard let obstacle = await attempt(), !store.isEnabled else { continue }
            guard (try? await Task.sleep(for: pause)) != nil else { return false }
            pause = min(pause + pause, Duration.seconds(1))
            if ContinuousClock.now < warningAt { continue }
            warningAt = .now + Self.reminder
            logger.warning(
                "serving no clients until authentication is enabled, because of ETCD_ROOT_PASSWORD",
                metadata: ["reason": "\(obstacle)"])
            systemd.starting(status: "enabling authentication: \(obstacle)", moreSeconds: 120)
            parts.admission.clients.refuseConnections()
        }
        return !Task.isCancelled
    }

    /// Runs all steps once. Returns why one has failed, or `nil`.
    private func attempt() async -> String? {
        guard !parts.handler.members.isLocalLearner else {
            return "a learner cannot enable it; enable it on a voter, or promote this member"
        }
        // The version decides in which form a password reaches members that run etcd.
        guard parts.handler.members.clusterRelease != nil else {
            return "the cluster has no version yet"
        }
        let root = AuthStore.root
        // A user that was created without a password cannot get one.
        if store.user(root)?.options?.noPassword == true,
            let failure = await propose(.authUserDelete(AuthUserDeleteRequest(name: root)))
        {
            return failure
        }
        if let failure = await setPassword() { return failure }
        let grant = AuthUserGrantRoleRequest(user: root, role: root)
        if let failure = await propose(.authUserGrantRole(grant)) { return failure }
        return await propose(.authEnable(AuthEnableRequest()))
    }

    private func setPassword() async -> String? {
        let root = AuthStore.root
        let requester = PasswordRequester(remoteAddress: "")
        let user = store.user(root)
        if user?.options?.noPassword == true { return "root was created without a password" }
        return await request { address in
            if user == nil {
                auth.addUser(
                    AuthUserAddRequest(name: root, password: password), context: CallContext(),
                    for: requester, address: address)
            } else {
                auth.changePassword(
                    AuthUserChangePasswordRequest(name: root, password: password),
                    context: CallContext(), for: requester, address: address)
            }
            return .success(nil)
        }
    }

    private func propose(_ kind: InternalRaftRequest.Kind) async -> String? {
        await request { auth.propose(kind, context: CallContext(), address: $0).map { $0 } }
    }

    /// Returns the error of a request, or `nil` if it has succeeded.
    private func request(_ start: (ReplyAddress) -> Result<RequestID?, ServerError>) async
        -> String?
    {
        let member = MemberQueries(handler: parts.handler, loop: parts.loops.peers.next())
        switch await member.fetch(start) {
        case .v3(.success)?: return nil
        case .v3(.failure(let error))?, .failed(let error)?: return error.text
        default: return ServerError.timeout.text
        }
    }
}
