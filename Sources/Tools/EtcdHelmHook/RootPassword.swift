//  Decides whether a release of the Helm chart gets a generated password for the user root.

import EtcdToolSupport

/// The content of the secret that the hook provides (Kubernetes.md, "The generated password").
/// Its pods do not start without that secret.
enum RootPassword: Equatable {
    /// The key in the secret. It is the default of the value `auth.existingSecretPasswordKey`.
    static let key = "etcd-root-password"

    /// The members enable authentication with this password, and use it to join.
    case generated
    /// The password is empty, so the members leave authentication as it is in their data.
    case empty

    /// Returns a new text for the secret.
    func makeText() -> String { self == .empty ? "" : RandomText.make() }
}

extension ReleaseChange {
    /// Returns what the hook must write into the secret; `nil` if the secret stays as it is.
    /// - Parameter stored: the present content of the secret; `nil` if it does not exist.
    func password(replacing stored: RootPassword?) throws(Objection) -> RootPassword? {
        let isRestore = target.restore != nil || current?.restore != nil
        let living = pods.filter { !$0.isTerminating }
        let secret = target.template.authSecret
        let templates = sets.map(\.template) + living.map(\.settings)
        if stored == .generated {
            if templates.isEmpty || templates.contains(where: { $0.authSecret != nil }) {
                return nil
            }
            throw Objection(
                .final,
                "the secret \(secret ?? "") has a password that the members do not use, and this "
                    + "change would enable authentication with it. If that is intended, name it "
                    + "in auth.existingSecret; otherwise set auth.generatePassword=false")
        }
        if stored == .empty {
            // The secret outlives its release, and must not leave a later cluster open.
            return sets.isEmpty && living.isEmpty && keptClaims.isEmpty && !isRestore
                ? .generated : nil
        }
        if templates.contains(where: { $0.authSecret != secret }) { return .empty }
        if isRestore {
            throw Objection(
                .final,
                "a restored cluster has the users of its backup, so a new password would not "
                    + "work. Set auth.existingSecret to the secret of the old release, such as "
                    + "NAME-generated-password, or auth.generatePassword=false if it had no "
                    + "authentication; see kubernetes.md#restore-a-backup")
        }
        // After an installation with --no-hooks, the pods have only waited for the secret.
        if current?.wasUpdated == true || living.contains(where: \.hasStarted) {
            throw Objection(
                .final,
                "the secret \(secret ?? "") is missing, and a new password would not be that of "
                    + "the cluster. Create it with the password of root in the key "
                    + "\(RootPassword.key), which must be empty for a cluster without "
                    + "authentication")
        }
        return keptClaims.isEmpty ? .generated : .empty
    }

    /// A ready pod with which the hook must test the password of `target`, because the change
    /// replaces or drops the secret that the pods use.
    var podWithOtherPassword: Pod? {
        ready.contains { $0.settings.authSecret == target.template.authSecret }
            ? nil : ready.first { $0.settings.authSecret != nil }
    }

    /// The claims that an earlier release has left, and on which the members will continue.
    private var keptClaims: [Claim] {
        claims.filter { claim in
            claim.isFromChart && !claim.isTerminating && !target.template.isEphemeral
                && current.map { claim.created < $0.created } != false
        }
    }
}
