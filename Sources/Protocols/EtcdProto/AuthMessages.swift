//  The Auth service's messages for enabling and disabling authentication, and for getting a token
//  (Protocol/grpc-v3.md 2 and 11).

/// Enables authentication.
package struct AuthEnableRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthEnableRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// Confirms that authentication is enabled.
package struct AuthEnableResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthEnableResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Disables authentication.
package struct AuthDisableRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthDisableRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// Confirms that authentication is disabled.
package struct AuthDisableResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.AuthDisableResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Requests the state of authentication.
package struct AuthStatusRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthStatusRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// Whether authentication is enabled, and the revision of its data.
package struct AuthStatusResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthStatusResponse"

    package var header: ResponseHeader?
    package var enabled = false
    package var authRevision: UInt64 = 0

    package init() {}

    package init(header: ResponseHeader? = nil, enabled: Bool = false, authRevision: UInt64 = 0) {
        self.header = header
        self.enabled = enabled
        self.authRevision = authRevision
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "enabled", &enabled)
        visitor.field(3, "authRevision", &authRevision)
    }
}

/// Requests a token for a user name and a password.
package struct AuthenticateRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthenticateRequest"

    package var name = ""
    package var password = ""

    package init() {}

    package init(name: String = "", password: String = "") {
        self.name = name
        self.password = password
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "password", &password)
    }
}

/// The form of a verified `AuthenticateRequest` in the Raft log. etcd's format has a `password`
/// field, which this program leaves empty.
package struct InternalAuthenticateRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.InternalAuthenticateRequest"

    package var name = ""
    package var password = ""
    package var simpleToken = ""

    package init() {}

    package init(name: String = "", password: String = "", simpleToken: String = "") {
        self.name = name
        self.password = password
        self.simpleToken = simpleToken
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "password", &password)
        visitor.field(3, "simple_token", &simpleToken)
    }
}

/// The token that the client sends with its later requests.
package struct AuthenticateResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.AuthenticateResponse"

    package var header: ResponseHeader?
    package var token = ""

    package init() {}

    package init(header: ResponseHeader? = nil, token: String = "") {
        self.header = header
        self.token = token
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "token", &token)
    }
}

/// The request ID, the user and the auth revision of a request in a Raft entry.
package struct RequestHeader: ProtobufMessage {
    package static let messageName = "etcdserverpb.RequestHeader"

    package var id: UInt64 = 0
    package var username = ""
    package var authRevision: UInt64 = 0
    // The `stamp` of a change. etcd ignores these fields.
    package var time: Int64 = 0
    package var address = ""
    package var isExpiry = false

    package init() {}

    package init(id: UInt64 = 0, username: String = "", authRevision: UInt64 = 0) {
        self.id = id
        self.username = username
        self.authRevision = authRevision
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
        visitor.field(2, "username", &username)
        visitor.field(3, "auth_revision", &authRevision)
        visitor.field(1001, "time", &time)
        visitor.field(1002, "address", &address)
        visitor.field(1003, "expired", &isExpiry)
    }
}
