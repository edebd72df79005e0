//  A role of the v2 API: its record below `/2/roles`, the access that its patterns grant, and
//  updates.

package import JSON
package import RuntimeCore

/// Key patterns for reading and for writing.
package struct V2Permissions: Sendable, Hashable {
    package var read: [Bytes]?
    package var write: [Bytes]?

    package init(read: [Bytes]? = nil, write: [Bytes]? = nil) {
        self.read = read
        self.write = write
    }

    package var isEmpty: Bool { (read ?? []).isEmpty && (write ?? []).isEmpty }

    init(_ json: JSONValue) throws(V2RecordError) {
        for field in try V2Record.fields(json) where field.name == "kv" {
            for list in try V2Record.fields(field.value) {
                switch list.name {
                case "read": try V2Record.read(list.value, into: &read)
                case "write": try V2Record.read(list.value, into: &write)
                default: break
                }
            }
        }
    }

    fileprivate func granting(_ more: V2Permissions) throws(V2AuthError) -> V2Permissions {
        /// Returns the patterns in `held` and `added`, sorted. Throws if a pattern is added twice,
        /// or is already held.
        func merged(_ held: [Bytes]?, _ added: [Bytes]?, _ kind: String) throws(V2AuthError)
            -> [Bytes]
        {
            var patterns = Set(held ?? [])
            for pattern in added ?? [] where !patterns.insert(pattern).inserted {
                throw V2AuthError(
                    409, "auth: Granting duplicate \(kind) permission \(pattern.text)")
            }
            return patterns.sorted()
        }
        return V2Permissions(
            read: try merged(read, more.read, "read"), write: try merged(write, more.write, "write")
        )
    }

    /// Returns these permissions without the patterns in `less`. Ignores patterns that are not
    /// granted.
    fileprivate func revoking(_ less: V2Permissions) -> V2Permissions {
        V2Permissions(
            read: Set(read ?? []).subtracting(less.read ?? []).sorted(),
            write: Set(write ?? []).subtracting(less.write ?? []).sorted())
    }

    fileprivate func writeJSON(into output: inout [UInt8]) {
        output += Array("{\"kv\":{\"read\":".utf8)
        V2Record.write(read, into: &output)
        output += Array(",\"write\":".utf8)
        V2Record.write(write, into: &output)
        output += Array("}}".utf8)
    }
}

/// A role of the v2 API, or a request to change one.
package struct V2Role: Sendable, Hashable {
    package static let root = Bytes("root")
    package static let guest = Bytes("guest")
    private static let everything = V2Permissions(read: [Bytes("/*")], write: [Bytes("/*")])
    /// The role root, which is built in and not stored.
    package static let rootRole = V2Role(name: root, permissions: everything)
    /// The initial role of unauthenticated clients, which may access all keys. It is created when
    /// auth is first enabled, and can be changed afterwards.
    package static let guestRole = V2Role(name: guest, permissions: everything)

    package var name = Bytes.empty
    package var permissions = V2Permissions()
    package var grant: V2Permissions?
    package var revoke: V2Permissions?

    package init(name: Bytes = .empty, permissions: V2Permissions = V2Permissions()) {
        self.name = name
        self.permissions = permissions
    }

    package init(_ json: JSONValue) throws(V2RecordError) {
        for field in try V2Record.fields(json) {
            switch field.name {
            case "role": try V2Record.read(field.value, into: &name)
            case "permissions":
                if case .null = field.value { continue }
                permissions = try V2Permissions(field.value)
            case "grant": grant = try V2Role.optional(field.value)
            case "revoke": revoke = try V2Role.optional(field.value)
            default: break
            }
        }
    }

    package init(record: Bytes) throws(V2RecordError) {
        guard let json = try? JSONValue.parse(record) else { throw V2RecordError() }
        try self.init(json)
    }

    private static func optional(_ json: JSONValue) throws(V2RecordError) -> V2Permissions? {
        if case .null = json { return nil }
        return try V2Permissions(json)
    }

    package var isUpdate: Bool { grant?.isEmpty == false || revoke?.isEmpty == false }

    /// Whether this role permits access to `key`, which begins with a slash.
    ///
    /// - Parameter recursive: whether the request includes all keys below `key`.
    package func allows(_ key: Bytes, write: Bool, recursive: Bool) -> Bool {
        if name == V2Role.root { return true }
        let patterns = (write ? permissions.write : permissions.read) ?? []
        return patterns.contains { pattern in
            guard !pattern.isEmpty else { return false }
            let last = pattern.count - 1
            if pattern[last] == UInt8(ascii: "*") {
                return key.prefix(last) == pattern.prefix(last)
            }
            return !recursive && key == pattern
        }
    }

    package func merged(with change: V2Role) throws(V2AuthError) -> V2Role {
        var merged = V2Role(name: name, permissions: permissions)
        if let more = change.grant { merged.permissions = try merged.permissions.granting(more) }
        if let less = change.revoke { merged.permissions = merged.permissions.revoking(less) }
        if merged == self {
            throw V2AuthError(
                400, "auth: Role not updated. Use grant/revoke to update the role.")
        }
        return merged
    }

    package func json() -> [UInt8] {
        var output: [UInt8] = Array("{\"role\":".utf8)
        JSONValue.writeString(name, into: &output)
        output += Array(",\"permissions\":".utf8)
        permissions.writeJSON(into: &output)
        for (name, change) in [("grant", grant), ("revoke", revoke)] {
            guard let change else { continue }
            output += Array(",\"\(name)\":".utf8)
            change.writeJSON(into: &output)
        }
        output.append(UInt8(ascii: "}"))
        return output
    }
}
