//  The state `enablingAuth`: enables authentication before a member serves its first client, if it
//  has a root password, or `--require-auth`.

import EtcdAuth
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdRequests
package import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Gives root the password and the role root, and enables authentication, unless it is enabled.
///
/// The requests are those of an anonymous client, so every member rejects them from the entry on
/// that enables authentication. A member that lags can therefore never reset a later password. Each
/// step may be repeated, so several members can run this at once, and a kill loses nothing.
///
/// With `--require-auth`, it needs no password. So its cluster is not open to the certificates of
/// teams after a restore or the loss of all data.
struct AuthSetup: AdmissionState {
    private static let shortestPause: UInt64 = 50
    private static let patienceSeconds: Int = 3
    private static let leadersSeconds: Int = 2

    private let opened: OpenedMember
    private var since: Instant?
    private var pauseMilliseconds: UInt64 = shortestPause
    /// How often the member has failed to add its own user.
    private var failures: Int = 0
    /// The member's own user, if it is missing. One that exists keeps its roles, because root may
    /// have revoked one.
    private let missingUser: String?

    init(_ opened: OpenedMember) {
        self.opened = opened
        let users: AuthStore = opened.replica.v3.auth
        missingUser = opened.conditions.memberUser.flatMap { users.user($0) == nil ? $0 : nil }
    }

    private var store: AuthStore { opened.replica.v3.auth }
    private var hasPassword: Bool { opened.conditions.hasRootPassword }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        since = since ?? round.now
        let seconds: Int = since.map(round.seconds) ?? 0
        if opened.lacksAuthentication {
            // If all members began at once, their logs would be full of rejected requests.
            if !hasPassword, opened.replica.status.leader != opened.id,
                seconds < Self.leadersSeconds
            {
                return .wait(milliseconds: Self.shortestPause)
            }
            let obstacle: String = try enable(round) ?? "it has been disabled again"
            if opened.lacksAuthentication {
                if seconds >= Self.patienceSeconds { try round.ask(.refuseClients) }
                let cause: String =
                    hasPassword ? "ETCD_ROOT_PASSWORD" : "ETCD_REQUIRE_AUTH"
                var notice = Notice(
                    nil, "serving no clients until authentication is enabled, because of \(cause)",
                    reason: obstacle)
                notice.headline = "enabling authentication"
                notice.subject = cause
                return .wait(
                    milliseconds: exchange(
                        &pauseMilliseconds, with: min(2 * pauseMilliseconds, 1_000)),
                    seconds < Self.patienceSeconds ? nil : notice)
            }
        }
        // The member needs its user only for a later repair, and `diagnose` reports a missing one.
        if let user = missingUser, !opened.replica.members.isLocalLearner,
            failures < 3,
            try makeAdministrator(user, round) != nil
        {
            failures += 1
            return .wait(milliseconds: Self.shortestPause)
        }
        return .serve
    }

    /// Runs all steps once. Returns why one has failed, or `nil`.
    private func enable(_ round: Round) throws -> String? {
        guard !opened.replica.members.isLocalLearner else {
            return "a learner cannot enable it; enable it on a voter, or promote this member"
        }
        // The version decides in which form a password reaches members that run etcd.
        guard opened.replica.members.clusterRelease != nil else {
            return "the cluster has no version yet"
        }
        let root: String = AuthStore.root
        guard hasPassword else {
            return try makeAdministrator(root, round) ?? run([.enable], round)
        }
        // A user that was created without a password cannot get one.
        if store.user(root)?.options?.noPassword == true {
            return try run([.deleteRoot], round) ?? "root was created without a password"
        }
        return try run([.setRootPassword, .grantRootRole(root), .enable], round)
    }

    private func makeAdministrator(_ name: String, _ round: Round) throws -> String? {
        if store.hasRole(name, AuthStore.root) { return nil }
        return try run(
            (store.user(name) == nil ? [.add(name)] : []) + [.grantRootRole(name)], round)
    }

    /// Runs the steps up to the first that fails, and returns its error.
    private func run(_ steps: [AuthStep], _ round: Round) throws -> String? {
        for step in steps {
            if let error = try round.failure(of: .changeAuth(step)) { return error.description }
        }
        return nil
    }
}

/// A request of the state `enablingAuth`. It contains no password, so that it may be logged.
package enum AuthStep: Sendable, Hashable {
    /// Add a user whose password nobody knows.
    case add(String)
    case deleteRoot
    /// Add root, or change its password.
    case setRootPassword
    case grantRootRole(String)
    case enable

    /// Sends the request. Unless that fails, the reply `.v3` or `.failed` arrives at `address`.
    ///
    /// - Parameter password: root's password; `nil` for a member that has only a certificate.
    package func start(on handler: RequestHandler, password: String?, address: ReplyAddress)
        -> Result<RequestID?, ServerError>
    {
        let (auth, root) = (handler.auth, AuthStore.root)
        let requester = PasswordRequester(remoteAddress: "")
        func propose(_ kind: InternalRaftRequest.Kind, _ context: CallContext)
            -> Result<RequestID?, ServerError>
        {
            auth.propose(kind, context: context, address: address).map { $0 }
        }
        let (anonymous, asRoot) = (CallContext(), CallContext(commonName: root))
        switch self {
        case .add(let name):
            let request = AuthUserAddRequest(name: name, password: AuthStore.makeUnknownPassword())
            auth.addUser(request, context: asRoot, for: requester, address: address)
        case .setRootPassword:
            guard let password else { preconditionFailure("the member has no root password") }
            if handler.v3.auth.user(root) == nil {
                let request = AuthUserAddRequest(name: root, password: password)
                auth.addUser(request, context: anonymous, for: requester, address: address)
            } else {
                let request = AuthUserChangePasswordRequest(name: root, password: password)
                auth.changePassword(request, context: anonymous, for: requester, address: address)
            }
        case .deleteRoot:
            return propose(.authUserDelete(AuthUserDeleteRequest(name: root)), anonymous)
        case .grantRootRole(let name):
            let grant = AuthUserGrantRoleRequest(user: name, role: root)
            return propose(
                .authUserGrantRole(grant), password == nil || name != root ? asRoot : anonymous)
        case .enable:
            return propose(.authEnable(AuthEnableRequest()), password == nil ? asRoot : anonymous)
        }
        return .success(nil)
    }
}
