//  Errors of the v2 API's users and roles, with etcd's status codes and texts (Protocol/http-v2.md
//  7).

/// An error about a v2 user or role: the HTTP status and the message for the client.
package struct V2AuthError: Error, Sendable, Hashable {
    package let status: Int
    package let message: String

    package init(_ status: Int, _ message: String) {
        self.status = status
        self.message = message
    }
}
