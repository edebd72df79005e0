//  The Auth service's messages for roles (Protocol/grpc-v3.md 2 and 11).

package import RuntimeCore

/// Adds a role.
package struct AuthRoleAddRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleAddRequest"

    package var name = ""

    package init() {}

    package init(name: String = "") {
        self.name = name
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
    }
}

/// Confirms that the role was added.
package struct AuthRoleAddResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthRoleAddResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Requests a role's permissions.
package struct AuthRoleGetRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleGetRequest"

    package var role = ""

    package init() {}

    package init(role: String = "") {
        self.role = role
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "role", &role)
    }
}

/// A role's permissions.
package struct AuthRoleGetResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleGetResponse"

    package var header: ResponseHeader?
    package var perm: [Permission] = []

    package init() {}

    package init(header: ResponseHeader? = nil, perm: [Permission] = []) {
        self.header = header
        self.perm = perm
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "perm", &perm)
    }
}

/// Requests the names of all roles.
package struct AuthRoleListRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleListRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// The names of all roles.
package struct AuthRoleListResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleListResponse"

    package var header: ResponseHeader?
    package var roles: [String] = []

    package init() {}

    package init(header: ResponseHeader? = nil, roles: [String] = []) {
        self.header = header
        self.roles = roles
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "roles", &roles)
    }
}

/// Deletes a role.
package struct AuthRoleDeleteRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleDeleteRequest"

    package var role = ""

    package init() {}

    package init(role: String = "") {
        self.role = role
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "role", &role)
    }
}

/// Confirms that the role was deleted.
package struct AuthRoleDeleteResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthRoleDeleteResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Grants a permission to a role.
package struct AuthRoleGrantPermissionRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleGrantPermissionRequest"

    package var name = ""
    package var perm: Permission?

    package init() {}

    package init(name: String = "", perm: Permission? = nil) {
        self.name = name
        self.perm = perm
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "perm", &perm)
    }
}

/// Confirms that the permission was granted.
package struct AuthRoleGrantPermissionResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthRoleGrantPermissionResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Revokes a role's permission for a range.
package struct AuthRoleRevokePermissionRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthRoleRevokePermissionRequest"

    package var role = ""
    package var key = Bytes.empty
    package var rangeEnd = Bytes.empty

    package init() {}

    package init(role: String = "", key: Bytes = .empty, rangeEnd: Bytes = .empty) {
        self.role = role
        self.key = key
        self.rangeEnd = rangeEnd
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "role", &role)
        visitor.field(2, "key", &key)
        visitor.field(3, "range_end", &rangeEnd)
    }
}

/// Confirms that the permission was revoked.
package struct AuthRoleRevokePermissionResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthRoleRevokePermissionResponse"
    package var header: ResponseHeader?
    package init() {}
}
