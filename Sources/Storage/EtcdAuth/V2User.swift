//  A user of the v2 API: its record below `/2/users`, and updates.

package import JSON
package import RuntimeCore

/// A user of the v2 API, or a request to change one.
package struct V2User: Sendable, Hashable {
    package static let root = Bytes("root")

    package var name = Bytes.empty
    /// The password itself in a request; its bcrypt hash in a record.
    package var password = Bytes.empty
    package var roles: [Bytes]?
    /// The roles that a request adds and removes; never part of a record.
    package var grant: [Bytes]?
    package var revoke: [Bytes]?

    package init(name: Bytes = .empty) { self.name = name }

    package init(_ json: JSONValue) throws(V2RecordError) {
        for field in try V2Record.fields(json) {
            switch field.name {
            case "user": try V2Record.read(field.value, into: &name)
            case "password": try V2Record.read(field.value, into: &password)
            case "roles": try V2Record.read(field.value, into: &roles)
            case "grant": try V2Record.read(field.value, into: &grant)
            case "revoke": try V2Record.read(field.value, into: &revoke)
            default: break
            }
        }
    }

    /// Decodes a stored record. The user root always has the role root.
    package init(record: Bytes) throws(V2RecordError) {
        guard let json = try? JSONValue.parse(record) else { throw V2RecordError() }
        try self.init(json)
        attachRootRole()
    }

    /// The user's roles in their order, without duplicates. A record may list one role so often
    /// that reading each copy would be costly.
    package var distinctRoles: [Bytes] {
        var seen: Set<Bytes> = []
        return (roles ?? []).filter { seen.insert($0).inserted }
    }

    package var isUpdate: Bool { !(grant ?? []).isEmpty || !(revoke ?? []).isEmpty }

    package mutating func attachRootRole() {
        guard name == V2User.root, !(roles ?? []).contains(V2Role.root) else { return }
        roles = (roles ?? []) + [V2Role.root]
    }

    /// Returns this user with `change` applied. `hash` is the hash of the new password, if there is
    /// one.
    package func merged(with change: V2User, hash: Bytes?) throws(V2AuthError) -> V2User {
        var merged = V2User(name: name)
        merged.password = hash ?? password
        var held = Set(roles ?? [])
        for role in change.grant ?? [] where !held.insert(role).inserted {
            throw V2AuthError(
                409, "auth: Granting duplicate role \(role.text) for user \(name.text)")
        }
        for role in change.revoke ?? [] where held.remove(role) == nil {
            throw V2AuthError(
                409, "auth: Revoking ungranted role \(role.text) for user \(name.text)")
        }
        merged.roles = held.sorted()
        if merged == self {
            throw V2AuthError(
                400,
                "auth: User not updated. Use grant/revoke/password to update the user.")
        }
        return merged
    }

    /// Returns the user as JSON: with the password hash as etcd stores it, or without it for
    /// clients.
    package func json(withPassword: Bool) -> [UInt8] {
        var output: [UInt8] = Array("{\"user\":".utf8)
        JSONValue.writeString(name, into: &output)
        if withPassword, !password.isEmpty {
            output += Array(",\"password\":".utf8)
            JSONValue.writeString(password, into: &output)
        }
        output += Array(",\"roles\":".utf8)
        V2Record.write(roles, into: &output)
        for (name, list) in [("grant", grant), ("revoke", revoke)] where !(list ?? []).isEmpty {
            output += Array(",\"\(name)\":".utf8)
            V2Record.write(list, into: &output)
        }
        output.append(UInt8(ascii: "}"))
        return output
    }
}
