//  The header field by which a member sends a proxy on to another member.

package import NIOHTTP1

extension HTTPHeaders {
    /// Marks an error response to a request that the member has not executed, and that other
    /// members can serve.
    package static let refusedField = "X-Etcd-Swift-Refused"
}
