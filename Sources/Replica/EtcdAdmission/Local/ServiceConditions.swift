//  What a member checks before it accepts its first client (Admission.md, "Before it serves").

/// The settings that can keep a member that has caught up from serving.
package struct ServiceConditions: Sendable {
    /// The longest time for a query to the backup store, and so by which it delays a startup.
    package static let storeSeconds: Int = 5

    /// The URL of the backup store, also as a shell word, and the member ID that derives from the
    /// settings; `nil` without backups.
    package var store: (url: String, shellURL: String, bootstrapID: UInt64)?
    package var hasRootPassword: Bool = false
    /// `--require-auth`.
    package var requiresAuth: Bool = false
    /// The user that the member adds for itself to a cluster that is new, emptied or restored.
    package var memberUser: String?

    package init() {}
}
