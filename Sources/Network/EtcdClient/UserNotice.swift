//  What a member tells etcdctl about a user after `UserDelete` and `UserChangePassword`.

package import EtcdProto

/// Fields that follow those of etcd's request and response. They are no metadata, so that they pass
/// a gRPC proxy. etcd skips them, and only a client that has sent `isRequested` receives them.
package struct UserNotice: ProtobufMessage {
    package static let messageName = "etcdswift.UserNotice"

    /// The only field of a request.
    package var isRequested = false
    /// Whether the user was created without a password, so that the new one was not stored.
    package var takesNoPassword = false
    /// Whether a v2 user has the same name. The following fields are set only then.
    package var hasV2User = false
    package var isV2AuthEnabled = false
    package var isV3AuthEnabled = false
    /// The advertised client URLs of the member.
    package var clientURLs: [String] = []

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(5000, "isRequested", &isRequested)
        visitor.field(5001, "takesNoPassword", &takesNoPassword)
        visitor.field(5002, "hasV2User", &hasV2User)
        visitor.field(5003, "isV2AuthEnabled", &isV2AuthEnabled)
        visitor.field(5004, "isV3AuthEnabled", &isV3AuthEnabled)
        visitor.field(5005, "clientURLs", &clientURLs)
    }
}
