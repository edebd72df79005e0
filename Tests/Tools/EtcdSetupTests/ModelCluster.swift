//  The users and roles of a cluster, and the files of its machines, without a process.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdTLS
import RuntimeCore
import RuntimePosix

@testable import EtcdSetup

final class ModelCluster: ClusterConnection {
    struct User {
        var password: String
        var roles: [String] = []
    }

    struct Data {
        var users: [String: User] = [:]
        var roles: [String: [Permission]] = [:]
    }

    let data = Locked(Data())
    /// The directories of the members that run, by their client URLs.
    let machines = Locked<[String: String]>([:])

    static func revoked(_ side: String, on machine: String) throws -> Set<SerialNumber> {
        try RevocationList(PosixFileSystem().readToEnd("\(machine)/tls/\(side).crl")).serials
    }

    func page(_ target: String, at endpoint: String) async -> (status: Int, text: String)? {
        guard let machine = machines.withLock({ $0[endpoint] }) else { return nil }
        let lines = ["client", "peer"].flatMap { side in
            ((try? Self.revoked(side, on: machine)) ?? []).map {
                "etcd_swift_tls_revoked{serial=\"\($0)\",side=\"\(side)\"} 1\n"
            }
        }
        return (200, "etcd_server_has_leader 1\netcd_swift_v2_keys_open 0\n" + lines.joined())
    }

    func certificate(at endpoint: String) async -> CertificateSummary? {
        machines.withLock { $0[endpoint] }
            .flatMap { try? CertificateSummary.read("\($0)/tls/member.crt").first }
    }

    func close() {}

    func call<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    {
        let result = data.withLock { Self.apply(request, to: &$0) }
        if let status = result as? GRPCStatus { throw status }
        return result as? Request.Response ?? Request.Response()
    }

    private static func apply(_ request: some Any, to data: inout Data) -> Any {
        let failure = GRPCStatus(.failedPrecondition, "\(request) has failed")
        switch request {
        case is AuthUserListRequest: return AuthUserListResponse(users: data.users.keys.sorted())
        case is AuthRoleListRequest: return AuthRoleListResponse(roles: data.roles.keys.sorted())
        case let get as AuthUserGetRequest:
            return data.users[get.name].map { AuthUserGetResponse(roles: $0.roles) } ?? failure
        case let get as AuthRoleGetRequest:
            return data.roles[get.role].map { AuthRoleGetResponse(perm: $0) } ?? failure
        case let add as AuthUserAddRequest:
            if data.users[add.name] != nil { return failure }
            data.users[add.name] = User(password: add.password)
        case let add as AuthRoleAddRequest: data.roles[add.name] = []
        case let grant as AuthUserGrantRoleRequest:
            if grant.role != "root", data.roles[grant.role] == nil { return failure }
            data.users[grant.user]?.roles.append(grant.role)
        case let grant as AuthRoleGrantPermissionRequest:
            data.roles[grant.name]?.append(grant.perm!)
        case let revoke as AuthRoleRevokePermissionRequest:
            data.roles[revoke.role]?.removeAll { $0.key == revoke.key }
        case let change as AuthUserChangePasswordRequest:
            data.users[change.name]?.password = change.password
        case let delete as AuthUserDeleteRequest: data.users[delete.name] = nil
        case let delete as AuthRoleDeleteRequest:
            data.roles[delete.role] = nil
            for name in data.users.keys { data.users[name]?.roles.removeAll { $0 == delete.role } }
        case let login as AuthenticateRequest:
            if data.users[login.name]?.password == login.password { break }
            return GRPCStatus(.invalidArgument, "authentication failed")
        case is AuthEnableRequest, is MemberListRequest: break
        default: return failure
        }
        return ()
    }
}
