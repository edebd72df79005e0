//  Errors of authentication and authorization.

/// The reason why the auth store rejects a request.
package enum AuthError: Error, Sendable, Hashable {
    case rootUserNotExist
    case rootRoleNotExist
    case userExists
    case userEmpty
    case userNotFound
    case roleExists
    case roleNotFound
    case roleEmpty
    case authFailed
    /// The user was created without a password, and cannot authenticate with one.
    case noPasswordUser
    case permissionNotGiven
    case permissionDenied
    case roleNotGranted
    case permissionNotGranted
    case authNotEnabled
    case invalidToken
    case invalidManagement
    case revisionOld
    /// The name is too long for a key of the database.
    case nameTooLong
    /// This member has no private key to sign tokens with.
    case verifyOnly

    /// The message for clients. It is identical to etcd's where etcd has one, because clients match
    /// on it (Protocol/grpc-v3.md 12).
    package var text: String {
        switch self {
        case .rootUserNotExist: "etcdserver: root user does not exist"
        case .rootRoleNotExist: "etcdserver: root user does not have root role"
        case .userExists: "etcdserver: user name already exists"
        case .userEmpty: "etcdserver: user name is empty"
        case .userNotFound: "etcdserver: user name not found"
        case .roleExists: "etcdserver: role name already exists"
        case .roleNotFound: "etcdserver: role name not found"
        case .roleEmpty: "etcdserver: role name is empty"
        case .authFailed: "etcdserver: authentication failed, invalid user ID or password"
        case .permissionNotGiven: "etcdserver: permission not given"
        case .permissionDenied: "etcdserver: permission denied"
        case .roleNotGranted: "etcdserver: role is not granted to the user"
        case .permissionNotGranted: "etcdserver: permission is not granted to the role"
        case .authNotEnabled: "etcdserver: authentication is not enabled"
        case .invalidToken: "etcdserver: invalid auth token"
        case .invalidManagement: "etcdserver: invalid auth management"
        case .revisionOld: "etcdserver: revision of auth store is old"
        case .nameTooLong: "etcdserver: name of user or role is too long (at most 32768 bytes)"
        case .noPasswordUser: "auth: authentication failed, password was given for no password user"
        case .verifyOnly: "auth: token signing attempted with verify-only key"
        }
    }
}
