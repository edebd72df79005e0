//  Enables authentication before a member serves its first client, if it has a root password,
//  or a certificate from `setup`.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdAuth
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Logging
import NIOCore
import Raft
import RuntimeCore

/// Gives root the password and the role root, and enables authentication, unless it is enabled.
///
/// The requests are those of an anonymous client, so every member rejects them from the entry on
/// that enables authentication. A member that lags can therefore never reset a later password. Each
/// step may be repeated, so several members can run this at once, and a kill loses nothing.
///
/// A member from `setup` needs no password, and also gives its own user the role root. So its
/// cluster is not open to the certificates of teams after a restore or the loss of all data.
struct AuthSetup: Sendable {
    private static let pause = Duration.milliseconds(50)
    private static let patience = Duration.seconds(3)
    private static let leadersTime: Duration = .seconds(2)
    private static let reminder = Duration.seconds(60)

    /// The password of `ETCD_ROOT_PASSWORD`.
    let password: String?
    let parts: MemberComponents
    let systemd: ServiceManager
    let logger: Logger

    private var auth: AuthRequests { parts.handler.auth }
    private var store: AuthStore { parts.handler.v3.auth }

    /// Returns true when this member may serve clients, and false if the task is cancelled. Call it
    /// after the member has caught up with its cluster.
    func run() async -> Bool {
        if password == nil, parts.setupUser == nil { return true }
        let cause = password == nil ? "its certificate from setup" : "ETCD_ROOT_PASSWORD"
        // If all members began at once, their logs would be full of rejected requests.
        let turn = ContinuousClock.now + Self.leadersTime
        while password == nil, !store.isEnabled,
            parts.handler.status.leader != parts.handler.members.localID, .now < turn
        {
            guard (try? await Task.sleep(for: Self.pause)) != nil else { return false }
        }
        var warningAt = ContinuousClock.now + Self.patience
        var pause = Self.pause
        while !store.isEnabled {
            guard let obstacle = await attempt(), !store.isEnabled else { continue }
            guard (try? await Task.sleep(for: pause)) != nil else { return false }
            pause = min(pause + pause, Duration.seconds(1))
            if ContinuousClock.now < warningAt { continue }
            warningAt = .now + Self.reminder
            parts.admission.clients.refuseConnections()
            logger.warning(
                "serving no clients until authentication is enabled, because of \(cause)",
                metadata: ["reason": "\(obstacle)"])
            systemd.starting(status: "enabling authentication: \(obstacle)", moreSeconds: 120)
        }
        // The member needs its user only for a later repair, and `diagnose` reports a missing one.
        if let user = parts.setupUser, !parts.handler.members.isLocalLearner {
            for _ in 0..<3 where await makeAdministrator(user) != nil {
                try? await Task.sleep(for: Self.pause)
            }
        }
        return !Task.isCancelled
    }

    /// Creates a user whose password nobody knows, unless it exists, and gives it the role root.
    /// Returns why a step has failed, or `nil`.
    private func makeAdministrator(_ name: String) async -> String? {
        let context = CallContext(commonName: AuthStore.root)
        if store.user(name) == nil {
            let add = AuthUserAddRequest(name: name, password: AuthStore.makeUnknownPassword())
            let failure = await request { address in
                auth.addUser(
                    add, context: context, for: PasswordRequester(remoteAddress: ""),
                    address: address)
                return .success(nil)
            }
            if let failure { return failure }
        }
        if store.hasRole(name, AuthStore.root) { return nil }
        let grant = AuthUserGrantRoleRequest(user: name, role: AuthStore.root)
        return await propose(.authUserGrantRole(grant), context: context)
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
        guard let password else {
            if let failure = await makeAdministrator(root) { return failure }
            return await propose(
                .authEnable(AuthEnableRequest()), context: CallContext(commonName: root))
        }
        // A user that was created without a password cannot get one.
        if store.user(root)?.options?.noPassword == true,
            let failure = await propose(.authUserDelete(AuthUserDeleteRequest(name: root)))
        {
            return failure
        }
        if let failure = await set(password) { return failure }
        let grant = AuthUserGrantRoleRequest(user: root, role: root)
        if let failure = await propose(.authUserGrantRole(grant)) { return failure }
        return await propose(.authEnable(AuthEnableRequest()))
    }

    private func set(_ password: String) async -> String? {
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

    private func propose(_ kind: InternalRaftRequest.Kind, context: CallContext = CallContext())
        async -> String?
    {
        await request { auth.propose(kind, context: context, address: $0).map { $0 } }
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
