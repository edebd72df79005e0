//  /v2/auth: users and roles of the v2 API, and enabling authentication. Handles paths, methods and
//  responses; `V2AuthChanges` makes the changes.

import EtcdAuth
import EtcdHTTPServer
import EtcdNet
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdV2Store
import JSON
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

struct V2AuthHandler: Sendable {
    static let methods = ["GET", "PUT", "DELETE"]
    /// The maximum size of a request body. It is limited because parsed JSON takes many times the
    /// memory of its text, and is still enough for thousands of key patterns.
    private static let bodyBytesMax = 1 << 20
    /// The maximum size of the list of users, which can grow large because it includes each role
    /// once for every user that has it.
    private static let listBytesMax = 16 << 20

    let handler: RequestHandler
    let access: HTTPAccess
    let changes: V2AuthChanges
    /// The cluster ID in lower-case hexadecimal.
    let clusterID: String

    init(
        handler: RequestHandler, dispatchers: ReplyDispatchers, access: HTTPAccess,
        clusterID: String
    ) {
        self.handler = handler
        self.access = access
        self.clusterID = clusterID
        changes = V2AuthChanges(handler: handler, dispatchers: dispatchers)
    }

    /// Serves a request below `/v2/auth`. Returns false for unknown paths.
    ///
    /// - Parameter path: the part after `/v2/auth`.
    func serve(_ exchange: Exchange, path: Bytes, body: Bytes) -> Bool {
        if path == Bytes("/enable") {
            serveSwitch(exchange)
            return true
        }
        let parts = path.array.split(separator: UInt8(ascii: "/")).map { Bytes(Array($0)) }
        guard let kind = parts.first, kind == Bytes("users") || kind == Bytes("roles") else {
            return false
        }
        let isUsers = kind == Bytes("users")
        switch parts.count {
        case 1: serveAll(exchange, isUsers: isUsers)
        case 2: serveOne(exchange, parts[1], isUsers: isUsers, body: body)
        default:
            exchange.respond(
                status: 400, contentType: ContentType.json, body: messageJSON("Invalid path"))
        }
        return true
    }

    // MARK: enabling and disabling

    private func serveSwitch(_ exchange: Exchange) {
        guard exchange.allows(V2AuthHandler.methods) else { return }
        if exchange.method == "GET" {
            return access.require(.v2Status, exchange) {
                respond(exchange, 200, Array("{\"enabled\":\(handler.access.hasV2Users)}\n".utf8))
            }
        }
        whenRoot(exchange) {
            if exchange.method == "PUT" {
                changes.enable(exchange) { respond(exchange, $0, logging: "enabled auth") }
            } else {
                changes.disable(exchange) { respond(exchange, $0, logging: "disabled auth") }
            }
        }
    }

    // MARK: lists

    private func serveAll(_ exchange: Exchange, isUsers: Bool) {
        guard exchange.allows(["GET"]) else { return }
        whenRoot(exchange) {
            guard hasReadableQuery(exchange) else { return }
            do throws(V2AuthError) {
                respond(exchange, 200, isUsers ? try usersJSON() : try rolesJSON())
            } catch {
                respond(exchange, error.status, error.message)
            }
        }
    }

    private func usersJSON() throws(V2AuthError) -> [UInt8] {
        let names = names(in: V2AuthRecords.users)
        var body = Array("{\"users\":".utf8)
        body += names.isEmpty ? Array("null".utf8) : [UInt8(ascii: "[")]
        for (position, name) in names.enumerated() {
            if position > 0 { body.append(UInt8(ascii: ",")) }
            let user = try changes.user(name)
            // Roles that no longer exist are omitted here.
            let roles = user.distinctRoles.compactMap {
                V2AuthRecords.role($0, in: handler.v2State)
            }
            write(user, roles, into: &body)
            guard body.count <= V2AuthHandler.listBytesMax else {
                throw V2AuthError(400, "auth: The list exceeds 16 MiB; request single users.")
            }
        }
        if !names.isEmpty { body.append(UInt8(ascii: "]")) }
        return body + Array("}\n".utf8)
    }

    private func rolesJSON() throws(V2AuthError) -> [UInt8] {
        let names = (names(in: V2AuthRecords.roles) + [V2Role.root]).sorted()
        var body = Array("{\"roles\":[".utf8)
        for (position, name) in names.enumerated() {
            if position > 0 { body.append(UInt8(ascii: ",")) }
            body += try changes.role(name).json()
        }
        return body + Array("]}\n".utf8)
    }

    private func names(in directory: Bytes) -> [Bytes] {
        guard case .success(let event) = handler.v2.get(directory, recursive: false, sorted: true)
        else { return [] }
        return event.node.nodes.map { $0.key.dropFirst(directory.count + 1) }
    }

    private func write(_ user: V2User, _ roles: [V2Role], into body: inout [UInt8]) {
        body += Array("{\"user\":".utf8)
        JSONValue.writeString(user.name, into: &body)
        if !roles.isEmpty {
            body += Array(",\"roles\":[".utf8)
            for (position, role) in roles.enumerated() {
                if position > 0 { body.append(UInt8(ascii: ",")) }
                body += role.json()
            }
            body.append(UInt8(ascii: "]"))
        }
        body.append(UInt8(ascii: "}"))
    }

    // MARK: single users and roles

    private func serveOne(_ exchange: Exchange, _ name: Bytes, isUsers: Bool, body: Bytes) {
        guard exchange.allows(V2AuthHandler.methods) else { return }
        whenRoot(exchange) {
            switch exchange.method {
            case "GET" where isUsers:
                guard hasReadableQuery(exchange) else { return }
                read(exchange) { () throws(V2AuthError) in try userJSON(name) }
            case "GET": read(exchange) { () throws(V2AuthError) in try changes.role(name).json() }
            case "PUT" where body.count > V2AuthHandler.bodyBytesMax:
                respond(exchange, 413, "The request body exceeds 1 MiB.")
            case "PUT" where isUsers: putUser(exchange, name, body)
            case "PUT": putRole(exchange, name, body)
            case _ where isUsers:
                changes.deleteUser(name, exchange) {
                    respond(
                        exchange, $0, logging: "deleted a user", ["user-name": name.text],
                        changedUser: name)
                }
            default:
                changes.deleteRole(name, exchange) {
                    respond(exchange, $0, logging: "delete a new role", ["role-name": name.text])
                }
            }
        }
    }

    private func userJSON(_ name: Bytes) throws(V2AuthError) -> [UInt8] {
        let user = try changes.user(name)
        var roles: [V2Role] = []
        for role in user.distinctRoles { roles.append(try changes.role(role)) }
        var body: [UInt8] = []
        write(user, roles, into: &body)
        return body
    }

    private func putUser(_ exchange: Exchange, _ name: Bytes, _ body: Bytes) {
        guard let json = try? JSONValue.parseFirst(body), let user = try? V2User(json) else {
            return respond(exchange, 400, "Invalid JSON in request body.")
        }
        guard user.name == name else {
            return respond(exchange, 400, "User JSON name does not match the name in the URL")
        }
        if user.isUpdate, !(user.roles ?? []).isEmpty {
            return respond(exchange, 400, "User JSON contains both roles and grant/revoke")
        }
        exchange.client.audit?.record.set("change", Bytes(user.json(withPassword: false)))
        let existed = V2AuthRecords.user(name, in: handler.v2State) != nil
        let hasPassword = !user.password.isEmpty
        changes.put(user, exchange) { outcome in
            switch outcome {
            case .success(let (user, isNew)):
                let message = existed ? "updated a user" : "created a user"
                handler.authLog.v2Changed(
                    message, ["user-name": name.text], from: exchange.remoteAddress)
                respond(
                    exchange, isNew ? 201 : 200, user.json(withPassword: false) + [0x0A],
                    changedUser: hasPassword ? name : nil)
            case .failure(let error): respond(exchange, error.status, error.message)
            }
        }
    }

    private func putRole(_ exchange: Exchange, _ name: Bytes, _ body: Bytes) {
        guard let json = try? JSONValue.parseFirst(body), let role = try? V2Role(json) else {
            return respond(exchange, 400, "Invalid JSON in request body.")
        }
        guard role.name == name else {
            return respond(exchange, 400, "Role JSON name does not match the name in the URL")
        }
        if role.isUpdate, !role.permissions.isEmpty {
            return respond(exchange, 400, "Role JSON contains both permissions and grant/revoke")
        }
        exchange.client.audit?.record.set("change", Bytes(role.json()))
        changes.put(role, exchange) { outcome in
            switch outcome {
            case .success(let (role, isNew)):
                let message = isNew ? "created a new role" : "updated a new role"
                handler.authLog.v2Changed(
                    message, ["role-name": name.text], from: exchange.remoteAddress)
                respond(exchange, isNew ? 201 : 200, role.json() + [0x0A])
            case .failure(let error): respond(exchange, error.status, error.message)
            }
        }
    }

    // MARK: responses

    private func whenRoot(_ exchange: Exchange, _ body: @escaping () -> Void) {
        func check(_ failure: ServerError?) {
            if failure != nil { return respond(exchange, 500, "Internal Server Error") }
            access.require(.v2Administrator, exchange, body)
        }
        if access.deniesWithoutLeader(exchange, .v2Administrator) { return access.reject(exchange) }
        exchange.method == "GET" ? check(nil) : access.catchUp(exchange, then: check)
    }

    /// Returns false after responding with an error if the query is malformed. No parameter is
    /// used, but etcd fails on such a query, too.
    private func hasReadableQuery(_ exchange: Exchange) -> Bool {
        if exchange.query.isEmpty || FormFields(exchange.query).error == nil { return true }
        respond(exchange, 500, "Internal Server Error")
        return false
    }

    private func read(_ exchange: Exchange, _ body: () throws(V2AuthError) -> [UInt8]) {
        do throws(V2AuthError) {
            respond(exchange, 200, try body() + [0x0A])
        } catch {
            respond(exchange, error.status, error.message)
        }
    }

    /// Responds to a change. If it has succeeded, logs etcd's `message` for it.
    private func respond(
        _ exchange: Exchange, _ outcome: Result<Void, V2AuthError>, logging message: String,
        _ fields: [String: String] = [:], changedUser: Bytes? = nil
    ) {
        switch outcome {
        case .success:
            handler.authLog.v2Changed(message, fields, from: exchange.remoteAddress)
            respond(exchange, 200, [], changedUser: changedUser)
        case .failure(let error): respond(exchange, error.status, error.message)
        }
    }

    private func respond(_ exchange: Exchange, _ status: Int, _ message: String) {
        respond(exchange, status, messageJSON(message))
    }

    /// - Parameter changedUser: a user that was deleted or got a new password. A v3 user of that
    ///   name is logged, and reported to a client that asks for it, as our etcdctl does.
    private func respond(
        _ exchange: Exchange, _ status: Int, _ body: [UInt8], changedUser: Bytes? = nil
    ) {
        var extra = [(V2Responses.clusterIDHeader, clusterID)]
        if let name = changedUser?.text, handler.v3.auth.user(name) != nil {
            handler.authLog.namesakeRemains(name, api: "v3", from: exchange.remoteAddress)
            let header = "X-Etcd-Swift-V3-User"
            if exchange.head.headers.first(name: header) != nil {
                extra.append((header, handler.v3.auth.isEnabled ? "enabled" : "disabled"))
            }
        }
        exchange.respond(status: status, contentType: ContentType.json, body: body, extra: extra)
    }
}
