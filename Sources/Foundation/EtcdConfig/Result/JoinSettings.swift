//  How a member without data joins a running cluster (`--join`).

package struct JoinSettings: Sendable, Hashable {
    /// The client URLs of the cluster to join. If this is empty, the member asks its peers for
    /// them.
    package var endpoints: [String]
    /// The user who adds the member; empty for no authentication.
    package let user: String
    package let passwordFile: String
    /// The name or ID of the lost member that this member replaces; empty for none.
    package var replaces: String
    /// Whether the member becomes a voter as soon as it has caught up.
    package var promotes: Bool
}

extension Settings {
    /// The settings for joining; `nil` without `--join`.
    var join: JoinSettings? { urls("join").isEmpty ? nil : joining }

    var joining: JoinSettings {
        JoinSettings(
            endpoints: urls("join").map(\.text), user: text("join-user"),
            passwordFile: text("join-password-file"), replaces: text("replace"),
            promotes: flag("auto-promote-learners"))
    }
}
