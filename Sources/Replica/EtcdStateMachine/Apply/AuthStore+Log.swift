//  etcd's log messages about changes of users and roles, and its warning about simple tokens.

package import EtcdAuth
import EtcdProto
package import Logging
import Protobuf
import RuntimeCore

extension AuthStore {
    /// Logs a warning if authentication is enabled and uses simple tokens. Called at startup, and
    /// when a request enables authentication.
    package func warnAboutSimpleTokens(_ logger: Logger) {
        guard isEnabled, case .simple = tokens else { return }
        logger.warning("simple token is not cryptographically signed")
    }

    /// Logs a request that has been applied, if it is one that changes users or roles.
    func logChange(_ kind: InternalRaftRequest.Kind, _ logger: Logger) {
        func log(_ message: Logger.Message, _ fields: [String: String] = [:]) {
            logger.info(message, metadata: fields.mapValues { .string($0) })
        }
        switch kind {
        case .authEnable:
            log("enabled authentication")
            warnAboutSimpleTokens(logger)
        case .authDisable: log("disabled authentication")
        case .authUserAdd(let request): log("added a user", ["user-name": request.name])
        case .authUserDelete(let request): log("deleted a user", ["user-name": request.name])
        case .authUserChangePassword(let request):
            log("changed a password of a user", ["user-name": request.name])
        case .authUserGrantRole(let request):
            log(
                "granted a role to a user",
                ["user-name": request.user, "added-role-name": request.role])
        case .authUserRevokeRole(let request):
            log(
                "revoked a role from a user",
                ["user-name": request.name, "revoked-role-name": request.role])
        case .authRoleAdd(let request): log("created a role", ["role-name": request.name])
        case .authRoleDelete(let request): log("deleted a role", ["role-name": request.role])
        case .authRoleGrantPermission(let request):
            guard let permission = request.perm else { return }
            // As in etcd, the message says "user" for the role.
            log(
                "granted/updated a permission to a user",
                [
                    "user-name": request.name, "permission-name": permission.permType.name,
                    "key": permission.key.text, "range-end": permission.rangeEnd.text,
                ])
        case .authRoleRevokePermission(let request):
            log(
                "revoked a permission on range",
                [
                    "role-name": request.role, "key": request.key.text,
                    "range-end": request.rangeEnd.text,
                ])
        default: break
        }
    }
}
