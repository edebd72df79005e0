//  Changes of users and roles by entries of the Raft log. Each increments the auth revision, so
//  that requests which were checked at an older revision are rejected. Only the apply role calls
//  these methods. They write to the backend's current batch, and change nothing if they throw.

package import EtcdBackend
package import EtcdProto
import Protobuf
import RuntimeCore

extension AuthStore {
    // MARK: on and off

    /// Enables auth, unless it is enabled already. Does not increment the revision.
    ///
    /// - Throws: `rootUserNotExist`, or `rootRoleNotExist` if that user lacks the root role.
    package func enable(in backend: Backend) throws(AuthError) {
        try state.write { state throws(AuthError) in
            if state.isEnabled { return }
            guard let root = state.users[AuthStore.rootKey] else { throw .rootUserNotExist }
            guard root.holds(AuthStore.root) else { throw .rootRoleNotExist }
            backend.put(AuthStore.settings, key: AuthStore.enabledKey, value: Bytes([1]))
            state.isEnabled = true
            state.permissions = MergedPermissions()
            publish(state)
        }
    }

    /// Disables auth, unless it is disabled already, and revokes all tokens.
    package func disable(in backend: Backend) {
        state.write { state in
            guard state.isEnabled else { return }
            backend.put(AuthStore.settings, key: AuthStore.enabledKey, value: Bytes([0]))
            state.isEnabled = false
            state.tokens.discardAll()
            incrementRevision(&state, backend)
            state.loginsValidFrom = state.revision
        }
    }

    // MARK: users

    /// Adds a user without roles.
    ///
    /// - Throws: `userEmpty`, `nameTooLong`, `userExists`, or an error for an invalid password
    ///   hash.
    package func addUser(_ request: AuthUserAddRequest, in backend: Backend) throws(AuthError) {
        if let error = Self.rejection(ofName: request.name, ifEmpty: .userEmpty) { throw error }
        try state.write { state throws(AuthError) in
            if state.users[ExactText.bytes(request.name)] != nil { throw .userExists }
            let options = request.options ?? UserAddOptions()
            let password =
                options.noPassword
                ? .empty
                : try hashToKeep(
                    request.password, request.hashedPassword, request.name, state.revision)
            let user = User(
                name: ExactText.bytes(request.name), password: password, roles: [], options: options
            )
            AuthStore.set(user, ExactText.bytes(request.name), &state, backend)
            incrementRevision(&state, backend)
            // Tokens of a deleted user with the same name must not become valid again.
            state.loginsOfUserValidFrom[ExactText.bytes(request.name)] = state.revision
        }
    }

    /// Deletes a user and revokes its tokens.
    ///
    /// - Throws: `userNotFound`; `invalidManagement` for root while auth is enabled.
    package func deleteUser(_ name: String, in backend: Backend) throws(AuthError) {
        try state.write { state throws(AuthError) in
            if state.isEnabled, AuthStore.isRoot(name) { throw .invalidManagement }
            guard let user = state.users.removeValue(forKey: ExactText.bytes(name)) else {
                throw .userNotFound
            }
            state.memoryBytes -= user.memoryBytes
            backend.delete(AuthStore.users, key: ExactText.bytes(name))
            state.tokens.discard(user: ExactText.bytes(name))
            state.loginsOfUserValidFrom[ExactText.bytes(name)] = nil
            incrementRevision(&state, backend)
        }
    }

    /// Changes a user's password and revokes its tokens. A user that was created without a password
    /// does not get one.
    package func changePassword(
        _ request: AuthUserChangePasswordRequest, in backend: Backend
    ) throws(AuthError) {
        try state.write { state throws(AuthError) in
            guard var user = state.users[ExactText.bytes(request.name)] else { throw .userNotFound }
            if user.options?.noPassword != true {
                user.password = try hashToKeep(
                    request.password, request.hashedPassword, request.name, state.revision)
            }
            AuthStore.set(user, ExactText.bytes(request.name), &state, backend)
            state.tokens.discard(user: ExactText.bytes(request.name))
            incrementRevision(&state, backend)
            state.loginsOfUserValidFrom[ExactText.bytes(request.name)] = state.revision
        }
    }

    /// Grants a role to a user, unless the user has it. The root role can be granted before it
    /// exists.
    package func grantRole(_ request: AuthUserGrantRoleRequest, in backend: Backend)
        throws(AuthError)
    {
        try state.write { state throws(AuthError) in
            guard var user = state.users[ExactText.bytes(request.user)] else { throw .userNotFound }
            guard
                AuthStore.isRoot(request.role) || state.roles[ExactText.bytes(request.role)] != nil
            else {
                throw .roleNotFound
            }
            if user.holds(request.role) { return }
            user.roles.append(request.role)
            user.roles.sort { ExactText.bytes($0) < ExactText.bytes($1) }
            AuthStore.set(user, ExactText.bytes(request.user), &state, backend)
            incrementRevision(&state, backend)
        }
    }

    /// Takes a role away from a user.
    ///
    /// - Throws: `userNotFound`, `roleNotGranted`; `invalidManagement` for the root role of the
    ///   user root while auth is enabled.
    package func revokeRole(_ request: AuthUserRevokeRoleRequest, in backend: Backend)
        throws(AuthError)
    {
        try state.write { state throws(AuthError) in
            if state.isEnabled, AuthStore.isRoot(request.name), AuthStore.isRoot(request.role) {
                throw .invalidManagement
            }
            guard var user = state.users[ExactText.bytes(request.name)] else { throw .userNotFound }
            guard let position = user.roles.firstIndex(where: { $0.isExactly(request.role) }) else {
                throw .roleNotGranted
            }
            user.roles.remove(at: position)
            AuthStore.set(user, ExactText.bytes(request.name), &state, backend)
            incrementRevision(&state, backend)
        }
    }

    /// Returns the names of a user's roles, sorted.
    package func roles(of name: String) throws(AuthError) -> [String] {
        try state.read { state throws(AuthError) in
            guard let user = state.users[ExactText.bytes(name)] else { throw .userNotFound }
            return user.roles
        }
    }

    package var userNames: [String] { state.read { AuthStore.sorted($0.users.keys) } }

    // MARK: roles

    package func addRole(_ name: String, in backend: Backend) throws(AuthError) {
        if let error = Self.rejection(ofName: name, ifEmpty: .roleEmpty) { throw error }
        try state.write { state throws(AuthError) in
            if state.roles[ExactText.bytes(name)] != nil { throw .roleExists }
            AuthStore.set(
                AuthRole(name: ExactText.bytes(name)), ExactText.bytes(name), &state, backend)
            incrementRevision(&state, backend)
        }
    }

    /// Deletes a role and revokes it from all users.
    ///
    /// - Throws: `roleNotFound`; `invalidManagement` for the root role while auth is enabled.
    package func deleteRole(_ name: String, in backend: Backend) throws(AuthError) {
        try state.write { state throws(AuthError) in
            if state.isEnabled, AuthStore.isRoot(name) { throw .invalidManagement }
            guard let role = state.roles.removeValue(forKey: ExactText.bytes(name)) else {
                throw .roleNotFound
            }
            state.memoryBytes -= role.memoryBytes
            backend.delete(AuthStore.roles, key: ExactText.bytes(name))
            for holder in state.users.keys.sorted() {
                guard var user = state.users[holder], user.holds(name) else { continue }
                user.roles.removeAll { $0.isExactly(name) }
                AuthStore.set(user, holder, &state, backend)
            }
            incrementRevision(&state, backend)
        }
    }

    /// Adds a permission, or changes the type of the one with the same range.
    ///
    /// - Throws: `permissionNotGiven`, `roleNotFound`; `invalidManagement` if the range is empty.
    package func grantPermission(
        _ request: AuthRoleGrantPermissionRequest, in backend: Backend
    ) throws(AuthError) {
        guard var permission = request.perm else { throw .permissionNotGiven }
        // Copied, because slices would retain the whole message in which the entry has arrived.
        permission.key = Bytes(permission.key.array)
        permission.rangeEnd = Bytes(permission.rangeEnd.array)
        guard AuthStore.holdsKeys(permission) else { throw .invalidManagement }
        try state.write { state throws(AuthError) in
            guard var role = state.roles[ExactText.bytes(request.name)] else { throw .roleNotFound }
            // As in etcd, only the first permission with this key is compared. A permission with
            // the same key and another range end is added, and the existing one stays.
            let first = role.keyPermission.firstIndex { $0.key >= permission.key }
            if let first, role.keyPermission[first].key == permission.key,
                role.keyPermission[first].rangeEnd == permission.rangeEnd
            {
                role.keyPermission[first].permType = permission.permType
            } else {
                role.keyPermission.addInOrderOfEtcd(permission)
            }
            AuthStore.set(role, ExactText.bytes(request.name), &state, backend)
            incrementRevision(&state, backend)
        }
    }

    /// Whether the permission covers a key or a range that is not empty.
    package static func holdsKeys(_ permission: Permission) -> Bool {
        if permission.key.isEmpty { return false }
        let end = permission.rangeEnd
        return end.isEmpty || end == Bytes([0]) || end > permission.key
    }

    /// Removes the permissions with exactly this key and range end.
    ///
    /// - Throws: `roleNotFound`; `permissionNotGranted` if there is none.
    package func revokePermission(
        _ request: AuthRoleRevokePermissionRequest, in backend: Backend
    ) throws(AuthError) {
        try state.write { state throws(AuthError) in
            guard var role = state.roles[ExactText.bytes(request.role)] else { throw .roleNotFound }
            let count = role.keyPermission.count
            role.keyPermission.removeAll {
                $0.key == request.key && $0.rangeEnd == request.rangeEnd
            }
            if role.keyPermission.count == count { throw .permissionNotGranted }
            AuthStore.set(role, ExactText.bytes(request.role), &state, backend)
            incrementRevision(&state, backend)
        }
    }

    /// Returns the permissions of a role. For the root role that is access to all keys, regardless
    /// of its stored permissions.
    package func permissions(of name: String) throws(AuthError) -> [Permission] {
        try state.read { state throws(AuthError) in
            guard let role = state.roles[ExactText.bytes(name)] else { throw .roleNotFound }
            if AuthStore.isRoot(name) {
                return [Permission(permType: .readwrite, key: .empty, rangeEnd: Bytes([0]))]
            }
            return role.keyPermission
        }
    }

    package var roleNames: [String] { state.read { AuthStore.sorted($0.roles.keys) } }

    /// Returns an error if the name of a user or role cannot be a key of the database.
    package static func rejection(ofName name: String, ifEmpty: AuthError) -> AuthError? {
        if name.isEmpty { return ifEmpty }
        return ExactText.bytes(name).count > Backend.keyBytesMax ? .nameTooLong : nil
    }

    // MARK: private steps

    static func isRoot(_ name: String) -> Bool { name.isExactly(root) }

    /// Returns the password hash to store. Raft entries from etcd before 3.5 contain the password
    /// instead of a hash, so it is hashed here. If the entry has neither, the hash is empty, and no
    /// password matches it.
    private func hashToKeep(
        _ password: String, _ hashed: String, _ user: String, _ revision: UInt64
    )
        throws(AuthError) -> Bytes
    {
        if !password.isEmpty, hashed.isEmpty {
            guard
                let hash = PasswordHash.derive(
                    ExactText.bytes(password).text, seed: "\(revision) \(user)", cost: bcryptCost)
            else {
                throw .noPasswordUser
            }
            return hash
        }
        // Members of etcd report this error, too.
        guard let hash = PasswordHash.decode(hashed) else { throw .noPasswordUser }
        return hash
    }

    private static func set(
        _ user: User, _ name: Bytes, _ state: inout State, _ backend: Backend
    ) {
        let old = state.users.updateValue(user, forKey: name)
        state.memoryBytes += user.memoryBytes - (old?.memoryBytes ?? 0)
        var bytes: [UInt8] = []
        User(name: user.name, password: user.password).encode(into: &bytes)
        for role in user.roles { bytes.appendField(3, ExactText.bytes(role)) }
        User(options: user.options).encode(into: &bytes)
        backend.put(users, key: name, value: Bytes(bytes))
    }

    private static func set(
        _ role: AuthRole, _ name: Bytes, _ state: inout State, _ backend: Backend
    ) {
        let old = state.roles.updateValue(role, forKey: name)
        state.memoryBytes += role.memoryBytes - (old?.memoryBytes ?? 0)
        var bytes: [UInt8] = []
        role.encode(into: &bytes)
        backend.put(roles, key: name, value: Bytes(bytes))
    }

    private func incrementRevision(_ state: inout State, _ backend: Backend) {
        state.revision += 1
        state.permissions = MergedPermissions()
        AuthStore.write(revision: state.revision, to: backend)
        publish(state)
    }

    private static func sorted(_ names: some Sequence<Bytes>) -> [String] {
        names.sorted().map(\.text)
    }
}

extension User {
    func holds(_ role: String) -> Bool { roles.contains { $0.isExactly(role) } }

    /// About how much memory the user takes, with its slots and names in the tables of the store.
    var memoryBytes: Int { 640 + 32 * roles.count + 4 * encodedSize }
}

extension AuthRole {
    /// About how much memory the role takes. Each change encodes it anew, and copies that twice.
    var memoryBytes: Int { 320 + 320 * keyPermission.count + 4 * encodedSize }
}

extension String {
    /// Returns whether two strings have the same bytes. `==` treats different Unicode encodings of
    /// the same text as equal, but such names of users and roles are different.
    package func isExactly(_ other: String) -> Bool { utf8.elementsEqual(other.utf8) }
}
