//  Settings that etcd does not have: audit log and rate limits.

extension Setting {
    static let protection: [Setting] = [
        Setting(
            "audit-log", .string, "", .auth,
            "File for the audit log of client requests, one JSON object per line. Empty turns it "
                + "off."),
        Setting(
            "audit-log-events", .choice(["all", "writes", "denied"]), "all", .auth,
            "Which requests the audit log records: all, writes or denied. Denied requests are "
                + "always recorded."),
        Setting(
            "rate-limit-per-user", .uint(bits: 32), "0", .auth,
            "Maximum requests per second for each user, or for each client address without a user. "
                + "0 means no limit."),
        Setting(
            "rate-limit-per-prefix", .list, "", .auth,
            "Maximum requests per second for keys with a prefix, such as /jobs/=100, comma "
                + "separated."),
    ]
}
