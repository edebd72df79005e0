//  The settings of section Clustering for joining a running cluster, which etcd does not have.

extension Setting {
    static let joining: [Setting] = [
        Setting(
            "join", .urls, "", .clustering,
            "Client URLs of a running cluster. A member without data adds itself to that cluster."),
        Setting(
            "join-user", .string, "", .clustering,
            "User with the role root, for joining or rejoining a cluster that has authentication "
                + "enabled."),
        Setting(
            "join-password-file", .string, "", .clustering,
            "File with the password of --join-user."),
        Setting(
            "replace", .string, "", .clustering,
            "With --join: name or ID of a lost member, which is removed when this member can take "
                + "its place."),
        Setting(
            "auto-promote-learners", .bool, "true", .clustering,
            "Promote a learner that has added itself to a voting member as soon as it has caught "
                + "up."),
    ]
}
