//  A simple model of users, roles and permissions. It applies the Raft log; the permissions,
//  responses and stores of members are compared with it.

import EtcdAuth
import EtcdProto
import RuntimeCore

/// The users and roles. Their state depends only on the applied requests.
struct AuthModel: Hashable {
    struct Grant: Hashable {
        let kind: Permission.Kind
        let key: Bytes
        let end: Bytes

        func opens(_ point: Bytes, _ access: KeyAccess) -> Bool {
            switch (kind, access) {
            case (.read, .write), (.write, .read): return false
            default: break
            }
            if end.isEmpty { return point == key }
            return key <= point && (end == Bytes([0]) || point < end)
        }
    }

    /// The keys that a request reads or writes.
    struct NeededPermission {
        let access: KeyAccess
        let key: Bytes
        let end: Bytes
        /// The key belongs to a revoked lease, which an administrator may end at any auth revision.
        var isOfLease = false
    }

    private(set) var isEnabled = false
    private(set) var revision: UInt64 = 1
    private(set) var users: [String: Set<String>] = [:]
    private(set) var roles: [String: [Grant]] = [:]

    // MARK: permissions

    /// The error for a request of `sender`; `nil` if it is permitted.
    func rejection(of needs: [NeededPermission], by sender: AuthInfo) -> String? {
        guard isEnabled else { return nil }
        for need in needs {
            if need.isOfLease, adminPermissionError(by: sender) == nil { continue }
            if sender.revision == 0 { return "etcdserver: user name is empty" }
            if sender.revision < revision { return "etcdserver: revision of auth store is old" }
            if !allows(need, sender.username) { return "etcdserver: permission denied" }
        }
        return nil
    }

    private func adminPermissionError(by sender: AuthInfo) -> String? {
        guard isEnabled else { return nil }
        if sender.username.isEmpty { return "etcdserver: user name is empty" }
        return users[sender.username]?.contains("root") == true
            ? nil : "etcdserver: permission denied"
    }

    /// Whether some grant covers every key of the range. It is enough to check the first key and
    /// each end of a grant.
    private func allows(_ need: NeededPermission, _ user: String) -> Bool {
        guard let held = users[user] else { return false }
        if held.contains("root") { return true }
        let grants = held.flatMap { roles[$0] ?? [] }
        if need.isEmpty {
            // An empty range; etcd checks its start.
            return grants.contains { $0.opens(need.key, need.access) }
        }
        let points = [need.key] + grants.map { $0.end.isEmpty ? $0.key.next : $0.end }
        return points.allSatisfy { point in
            guard need.covers(point) else { return true }
            return grants.contains { $0.opens(point, need.access) }
        } && (need.end != Bytes([0]) || grants.contains { $0.end == need.end })
    }

    // MARK: requests

    /// Applies a request. Returns `nil` if it concerns neither users nor roles.
    mutating func apply(_ kind: InternalRaftRequest.Kind, by sender: AuthInfo) -> KVAnswer? {
        var next = self
        let rejection: String?
        switch kind {
        case .authEnable: rejection = next.enable()
        case .authDisable: rejection = next.disable()
        case .authUserAdd(let request):
            rejection = next.change(
                next.users[request.name] != nil ? "etcdserver: user name already exists" : nil
            ) { $0.users[request.name] = [] }
        case .authUserDelete(let request):
            rejection = next.change(next.refusalToDelete(request.name)) {
                $0.users[request.name] = nil
            }
        case .authUserGrantRole(let request): rejection = next.grant(request)
        case .authUserRevokeRole(let request):
            rejection = next.change(next.rejection(of: request)) {
                $0.users[request.name]?.remove(request.role)
            }
        case .authRoleAdd(let request):
            rejection = next.change(
                next.roles[request.name] != nil ? "etcdserver: role name already exists" : nil
            ) { $0.roles[request.name] = [] }
        case .authRoleDelete(let request):
            rejection = next.change(
                next.roles[request.role] == nil ? "etcdserver: role name not found" : nil
            ) { model in
                model.roles[request.role] = nil
                for user in model.users.keys { model.users[user]?.remove(request.role) }
            }
        case .authRoleGrantPermission(let request):
            rejection = next.change(
                next.roles[request.name] == nil ? "etcdserver: role name not found" : nil
            ) { $0.add(request.perm!, to: request.name) }
        case .authRoleRevokePermission(let request):
            rejection = next.change(next.rejection(of: request)) {
                $0.roles[request.role]?.removeAll {
                    $0.key == request.key && $0.end == request.rangeEnd
                }
            }
        default: return nil
        }
        if let rejection = adminPermissionError(by: sender) ?? rejection {
            return .rejected(rejection)
        }
        self = next
        return .other
    }

    /// Every change of users and roles increases the revision.
    private mutating func change(_ rejection: String?, _ body: (inout AuthModel) -> Void)
        -> String?
    {
        if let rejection { return rejection }
        body(&self)
        revision += 1
        return nil
    }

    private mutating func enable() -> String? {
        if isEnabled { return nil }
        guard let held = users["root"] else { return "etcdserver: root user does not exist" }
        guard held.contains("root") else {
            return "etcdserver: root user does not have root role"
        }
        isEnabled = true
        return nil
    }

    private mutating func disable() -> String? {
        if isEnabled { revision += 1 }
        isEnabled = false
        return nil
    }

    private func refusalToDelete(_ user: String) -> String? {
        if isEnabled, user == "root" { return "etcdserver: invalid auth management" }
        return users[user] == nil ? "etcdserver: user name not found" : nil
    }

    private mutating func grant(_ request: AuthUserGrantRoleRequest) -> String? {
        guard let held = users[request.user] else { return "etcdserver: user name not found" }
        if request.role != "root", roles[request.role] == nil {
            return "etcdserver: role name not found"
        }
        if held.contains(request.role) { return nil }
        return change(nil) { $0.users[request.user]?.insert(request.role) }
    }

    private func rejection(of request: AuthUserRevokeRoleRequest) -> String? {
        if isEnabled, request.name == "root", request.role == "root" {
            return "etcdserver: invalid auth management"
        }
        guard let held = users[request.name] else { return "etcdserver: user name not found" }
        return held.contains(request.role)
            ? nil : "etcdserver: role is not granted to the user"
    }

    private func rejection(of request: AuthRoleRevokePermissionRequest) -> String? {
        guard let grants = roles[request.role] else { return "etcdserver: role name not found" }
        return grants.contains { $0.key == request.key && $0.end == request.rangeEnd }
            ? nil : "etcdserver: permission is not granted to the role"
    }

    /// etcd uses the first grant of a key only.
    private mutating func add(_ permission: Permission, to role: String) {
        let grant = Grant(
            kind: permission.permType, key: permission.key, end: permission.rangeEnd)
        var grants = roles[role] ?? []
        let first = grants.firstIndex { $0.key == grant.key }
        if let first, grants[first].end == grant.end {
            grants[first] = grant
        } else {
            let behind = grants.firstIndex { $0.key > grant.key } ?? grants.endIndex
            grants.insert(grant, at: behind)
        }
        roles[role] = grants
    }

    // MARK: comparison with a store

    /// The first difference from `store`; `nil` if it is equal.
    func difference(from store: AuthStore) -> String? {
        if store.isEnabled != isEnabled { return "auth is \(store.isEnabled), not \(isEnabled)" }
        if store.revision != revision {
            return "auth revision \(store.revision) instead of \(revision)"
        }
        if store.userNames != users.keys.sorted() { return "has users \(store.userNames)" }
        if store.roleNames != roles.keys.sorted() { return "has roles \(store.roleNames)" }
        for (user, held) in users {
            let found = try? store.roles(of: user)
            if found != held.sorted() { return "user \(user) has \(found ?? []), not \(held)" }
        }
        for (role, grants) in roles where role != "root" {
            let found = (try? store.permissions(of: role)) ?? []
            let texts = found.map { Grant(kind: $0.permType, key: $0.key, end: $0.rangeEnd) }
            if texts != grants { return "role \(role) has \(texts), not \(grants)" }
        }
        return nil
    }
}

extension AuthModel.NeededPermission {
    /// An empty range, because its end is not after its start.
    fileprivate var isEmpty: Bool { !end.isEmpty && end != Bytes([0]) && end <= key }

    fileprivate func covers(_ point: Bytes) -> Bool {
        if end.isEmpty { return point == key }
        return key <= point && (end == Bytes([0]) || point < end)
    }
}

extension Bytes {
    /// The next key.
    fileprivate var next: Bytes { Bytes(array + [0]) }
}
