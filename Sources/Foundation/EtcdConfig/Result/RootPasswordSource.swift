//  Where the password of root comes from, with which a member enables authentication.

/// The meaning of `ETCD_ROOT_PASSWORD` and `ETCD_ROOT_PASSWORD_FILE`.
///
/// These variables are no settings. They have no flags, which every user could read, and they apply
/// beside a YAML file, as in Bitnami's image.
package enum RootPasswordSource: Sendable, Hashable {
    package static let variable = "ETCD_ROOT_PASSWORD"
    package static let fileVariable = "ETCD_ROOT_PASSWORD_FILE"

    /// The value of `variable`, which may be empty.
    case text(String)
    /// The path in `fileVariable`, which may be empty.
    case file(String)

    /// Returns `nil` if neither variable is set. The file overrides the password. An empty variable
    /// still counts, so that a missing secret stops the member instead of leaving it open.
    init?(_ variables: [String: String]) {
        let password = variables[Self.variable]
        if let path = variables[Self.fileVariable], !path.isEmpty || password == nil {
            self = .file(path)
        } else if let password {
            self = .text(password)
        } else {
            return nil
        }
    }
}
