//  Changes users and roles of the v2 API. Changes are proposals for the tree below `/2`, like those
//  of clients, so that members of any implementation apply them alike.

import EtcdAuth
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdV2Store
import RuntimeCore

/// Creates, changes and deletes v2 users and roles. Results arrive on the event loop of the
/// request.
struct V2AuthChanges: Sendable {
    typealias Done = (Result<Void, V2AuthError>) -> Void

    let handler: RequestHandler
    let dispatchers: ReplyDispatchers

    /// The error for a failed proposal or an invalid record.
    private var failed: V2AuthError {
        V2AuthError(500, handler.v2.writeError?.text ?? "Internal Server Error")
    }

    // MARK: reading

    func user(_ name: Bytes) throws(V2AuthError) -> V2User {
        guard let record = handler.v2State.peek(V2AuthRecords.path(ofUser: name)) else {
            throw V2AuthError(404, "auth: User \(name.text) does not exist.")
        }
        guard let user = try? V2User(record: record) else { throw failed }
        return user
    }

    func role(_ name: Bytes) throws(V2AuthError) -> V2Role {
        if name == V2Role.root { return V2Role.rootRole }
        // A user can have a role with an empty name, which has no record.
        guard !name.isEmpty,
            let record = handler.v2State.peek(V2AuthRecords.path(ofRole: name))
        else { throw V2AuthError(404, "auth: Role \(name.text) does not exist.") }
        guard let role = try? V2Role(record: record) else { throw failed }
        return role
    }

    // MARK: enabling and disabling

    func enable(_ exchange: Exchange, _ done: @escaping Done) {
        if handler.v2State.isAuthEnabled {
            return done(.failure(V2AuthError(409, "auth: already enabled")))
        }
        read(V2AuthRecords.path(ofUser: V2User.root), exchange) { root in
            guard case .success = root else {
                return done(
                    .failure(
                        V2AuthError(409, "auth: No root user available, please create one")))
            }
            read(V2AuthRecords.path(ofRole: V2Role.guest), exchange) { guest in
                if case .success = guest {
                    return setEnabled(true, exchange, done)
                }
                create(
                    V2AuthRecords.path(ofRole: V2Role.guest), V2Role.guestRole.json(), exchange,
                    existing: V2AuthError(409, "auth: Role guest already exists.")
                ) { outcome in
                    if case .failure = outcome { return done(outcome) }
                    setEnabled(true, exchange, done)
                }
            }
        }
    }

    func disable(_ exchange: Exchange, _ done: @escaping Done) {
        guard handler.v2State.isAuthEnabled else {
            return done(.failure(V2AuthError(409, "auth: already disabled")))
        }
        setEnabled(false, exchange, done)
    }

    private func setEnabled(_ isOn: Bool, _ exchange: Exchange, _ done: @escaping Done) {
        prepare(exchange) { outcome in
            if case .failure = outcome { return done(outcome) }
            let request = V2Request(
                method: .put, path: V2AuthRecords.enabled, value: Bytes(isOn ? "true" : "false"),
                previousExists: true)
            propose(request, exchange) { done($0.map { _ in () }.mapError { _ in failed }) }
        }
    }

    // MARK: users

    /// Creates or changes a user, and reports which.
    func put(
        _ user: V2User, _ exchange: Exchange,
        _ done: @escaping (Result<(V2User, isNew: Bool), V2AuthError>) -> Void
    ) {
        if user.isUpdate { return update(user, exchange, orCreate: false, done) }
        if !(user.roles ?? []).isEmpty {
            // With roles, the request can only mean a new user, to which etcd responds with 200.
            return create(user, exchange) { done($0.map { ($0, isNew: false) }) }
        }
        update(user, exchange, orCreate: true, done)
    }

    private func update(
        _ change: V2User, _ exchange: Exchange, orCreate: Bool,
        _ done: @escaping (Result<(V2User, isNew: Bool), V2AuthError>) -> Void
    ) {
        let path = V2AuthRecords.path(ofUser: change.name)
        read(path, exchange) { outcome in
            switch outcome {
            case .failure where orCreate:
                create(change, exchange) { done($0.map { ($0, isNew: true) }) }
            case .failure(.keyNotFound):
                done(
                    .failure(
                        V2AuthError(404, "auth: User \(change.name.text) does not exist.")))
            case .failure: done(.failure(failed))
            case .success(let node):
                guard let old = try? V2User(record: node.value ?? .empty) else {
                    return done(.failure(failed))
                }
                hash(change, exchange) { hash in
                    do throws(V2AuthError) {
                        let merged = try old.merged(with: change, hash: try hash.get())
                        replace(path, node, merged.json(withPassword: true), exchange) { outcome in
                            switch outcome {
                            case .success: done(.success((merged, isNew: false)))
                            // The record was changed concurrently. Merge again, so that no change
                            // is lost.
                            case .failure(.compareFailed):
                                update(change, exchange, orCreate: orCreate, done)
                            case .failure: done(.failure(failed))
                            }
                        }
                    } catch {
                        done(.failure(error))
                    }
                }
            }
        }
    }

    private func create(
        _ user: V2User, _ exchange: Exchange,
        _ done: @escaping (Result<V2User, V2AuthError>) -> Void
    ) {
        var user = user
        user.attachRootRole()
        if user.password.isEmpty {
            return done(
                .failure(
                    V2AuthError(
                        400, "auth: Cannot create user \(user.name.text) with an empty password")))
        }
        let wanted = user
        hash(user, exchange) { outcome in
            switch outcome {
            case .failure(let error): done(.failure(error))
            case .success(let hash):
                var user = wanted
                user.password = hash ?? .empty
                let created = user
                create(
                    V2AuthRecords.path(ofUser: user.name), user.json(withPassword: true), exchange,
                    existing: V2AuthError(409, "auth: User \(user.name.text) already exists.")
                ) { done($0.map { created }) }
            }
        }
    }

    func deleteUser(_ name: Bytes, _ exchange: Exchange, _ done: @escaping Done) {
        if handler.v2State.isAuthEnabled, name == V2User.root {
            return done(
                .failure(
                    V2AuthError(403, "auth: Cannot delete root user while auth is enabled.")))
        }
        delete(
            V2AuthRecords.path(ofUser: name), exchange,
            missing: V2AuthError(404, "auth: User \(name.text) does not exist"), done)
    }

    /// Hashes the password of a request, if it has one.
    private func hash(
        _ user: V2User, _ exchange: Exchange,
        then: @escaping (Result<Bytes?, V2AuthError>) -> Void
    ) {
        if user.password.isEmpty { return then(.success(nil)) }
        let password = user.password.text
        ReplyWait.forWork(exchange, handler, dispatchers) { address in
            let requester = PasswordRequester(remoteAddress: exchange.remoteAddress)
            handler.passwords.hashForV2(password, for: requester, address: address)
        } then: { reply in
            switch reply {
            case .passwordHash(let hash?): then(.success(hash))
            case .passwordHash(nil):
                then(.failure(V2AuthError(400, PasswordHash.rejection(password))))
            default: then(.failure(failed))
            }
        }
    }

    // MARK: roles

    func put(
        _ role: V2Role, _ exchange: Exchange,
        _ done: @escaping (Result<(V2Role, isNew: Bool), V2AuthError>) -> Void
    ) {
        if role.name == V2Role.root { return done(.failure(rootRoleError)) }
        guard role.isUpdate else {
            return create(
                V2AuthRecords.path(ofRole: role.name), role.json(), exchange,
                existing: V2AuthError(409, "auth: Role \(role.name.text) already exists.")
            ) { done($0.map { (role, isNew: true) }) }
        }
        update(role, exchange, done)
    }

    private func update(
        _ change: V2Role, _ exchange: Exchange,
        _ done: @escaping (Result<(V2Role, isNew: Bool), V2AuthError>) -> Void
    ) {
        let path = V2AuthRecords.path(ofRole: change.name)
        read(path, exchange) { outcome in
            switch outcome {
            case .failure(.keyNotFound):
                done(
                    .failure(
                        V2AuthError(404, "auth: Role \(change.name.text) does not exist.")))
            case .failure: done(.failure(failed))
            case .success(let node):
                do throws(V2AuthError) {
                    guard let old = try? V2Role(record: node.value ?? .empty) else {
                        throw failed
                    }
                    let merged = try old.merged(with: change)
                    replace(path, node, merged.json(), exchange) { outcome in
                        switch outcome {
                        case .success: done(.success((merged, isNew: false)))
                        case .failure(.compareFailed): update(change, exchange, done)
                        case .failure: done(.failure(failed))
                        }
                    }
                } catch {
                    done(.failure(error))
                }
            }
        }
    }

    func deleteRole(_ name: Bytes, _ exchange: Exchange, _ done: @escaping Done) {
        if name == V2Role.root { return done(.failure(rootRoleError)) }
        delete(
            V2AuthRecords.path(ofRole: name), exchange,
            missing: V2AuthError(404, "auth: Role \(name.text) doesn't exist."), done)
    }

    private var rootRoleError: V2AuthError {
        V2AuthError(403, "auth: Cannot modify role root: is root role.")
    }

    // MARK: requests on the tree

    /// Reads through the Raft log.
    private func read(
        _ path: Bytes, _ exchange: Exchange,
        then: @escaping (Result<V2NodeView, V2Rejection>) -> Void
    ) {
        propose(V2Request(method: .quorumGet, path: path), exchange) {
            then($0.map(\.node))
        }
    }

    private func create(
        _ path: Bytes, _ value: [UInt8], _ exchange: Exchange, existing: V2AuthError,
        _ done: @escaping Done
    ) {
        prepare(exchange) { outcome in
            if case .failure = outcome { return done(outcome) }
            let request = V2Request(
                method: .put, path: path, value: Bytes(value), previousExists: false)
            propose(request, exchange) { outcome in
                switch outcome {
                case .success: done(.success(()))
                case .failure(.keyExists): done(.failure(existing))
                case .failure: done(.failure(failed))
                }
            }
        }
    }

    /// Replaces `node` by `value`, unless the node was changed after it was read.
    private func replace(
        _ path: Bytes, _ node: V2NodeView, _ value: [UInt8], _ exchange: Exchange,
        _ done: @escaping (Result<V2Event, V2Rejection>) -> Void
    ) {
        propose(
            V2Request(
                method: .put, path: path, value: Bytes(value), previousIndex: node.modifiedIndex),
            exchange, then: done)
    }

    private func delete(
        _ path: Bytes, _ exchange: Exchange, missing: V2AuthError, _ done: @escaping Done
    ) {
        prepare(exchange) { outcome in
            if case .failure = outcome { return done(outcome) }
            let request = V2Request(method: .delete, path: path, previousExists: true)
            propose(request, exchange) { outcome in
                switch outcome {
                case .success: done(.success(()))
                case .failure(.keyNotFound): done(.failure(missing))
                case .failure: done(.failure(failed))
                }
            }
        }
    }

    /// Creates the directories and the `enabled` record in etcd's order, unless they exist.
    private func prepare(_ exchange: Exchange, _ done: @escaping Done) {
        // The `enabled` record is created last and never deleted.
        if handler.v2State.peek(V2AuthRecords.enabled) != nil { return done(.success(())) }
        let directories = [V2AuthRecords.directory, V2AuthRecords.users, V2AuthRecords.roles]
        var requests = directories.map {
            V2Request(method: .put, path: $0, isDirectory: true, previousExists: false)
        }
        requests.append(
            V2Request(
                method: .put, path: V2AuthRecords.enabled, value: Bytes("false"),
                previousExists: false))
        make(requests[...], exchange, done)
    }

    private func make(
        _ requests: ArraySlice<V2Request>, _ exchange: Exchange, _ done: @escaping Done
    ) {
        guard let first = requests.first else { return done(.success(())) }
        propose(first, exchange) { outcome in
            switch outcome {
            case .success, .failure(.keyExists): make(requests.dropFirst(), exchange, done)
            case .failure: done(.failure(failed))
            }
        }
    }

    private func propose(
        _ request: V2Request, _ exchange: Exchange,
        then: @escaping (Result<V2Event, V2Rejection>) -> Void
    ) {
        ReplyWait.forReply(exchange, handler, dispatchers) { address in
            handler.v2.propose(request, address: address)
        } then: { reply in
            switch reply {
            case .v2(.success(let event), _, _): then(.success(event))
            case .v2(.failure(let error), _, _): then(.failure(V2Rejection(error)))
            default: then(.failure(.other))
            }
        }
    }
}

/// The errors of a proposal that callers distinguish.
private enum V2Rejection: Error {
    case keyNotFound, keyExists, compareFailed, other

    init(_ error: V2Error) {
        switch error.code {
        case .keyNotFound: self = .keyNotFound
        case .keyExists: self = .keyExists
        case .compareFailed: self = .compareFailed
        default: self = .other
        }
    }
}
