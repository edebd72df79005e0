//  The settings for scheduled backups, which etcd does not have.

extension Setting {
    static let backup: [Setting] = [
        Setting(
            "backup-url", .string, "", .member,
            "Where to save scheduled backups: file:///PATH or s3://BUCKET/PREFIX. Empty turns them "
                + "off."),
        Setting("backup-interval", .duration, "1h", .member, "Time between scheduled backups."),
        Setting(
            "backup-retention", .string, "168", .member,
            "Number of backups to keep, or their maximum age, such as 720h. 0 keeps all."),
        Setting(
            "backup-archive-interval", .duration, "0s", .member,
            "Time between uploads of Raft entries for point-in-time recovery, such as 10s. 0 turns "
                + "them off."),
        Setting(
            "backup-recipients", .list, "", .member,
            "Public age keys (age1...) to encrypt backups to, comma separated. To end the "
                + "encryption, also change --backup-url."),
        Setting(
            "backup-s3-endpoint", .string, "", .member,
            "URL of the S3-compatible store. If empty, AWS_ENDPOINT_URL or Amazon S3 is used."),
        Setting(
            "backup-s3-region", .string, "", .member,
            "Region of the S3 bucket. If empty, AWS_REGION or us-east-1 is used."),
        Setting(
            "backup-s3-credentials-file", .string, "", .member,
            "AWS credentials file for the S3 store. If empty, the credentials come from the "
                + "environment, a shared profile or a role."),
        Setting(
            "backup-s3-instance-metadata", .bool, "false", .member,
            "Use the role of the EC2 instance (IMDSv2) if there are no other S3 credentials."),
        Setting(
            "backup-s3-addressing-style",
            .choice(S3Settings.AddressingStyle.allCases.map(\.rawValue)), "auto", .member,
            "Where requests name the bucket: path (HOST/BUCKET), virtual (BUCKET.HOST), or auto."),
    ]
}
