//  The settings of scheduled backups (`--backup-url`), and the location of backups.

package import CommandLineParser

package struct BackupSettings: Sendable, Hashable {
    package let location: BackupLocation
    /// The time between backups. It is a whole number of seconds, and never 0.
    package let intervalNanoseconds: Int64
    package let retention: BackupRetention
    package let s3: S3Settings
    /// The public keys to which backups are encrypted; empty for no encryption.
    package let recipients: [AgeKey]
    /// The time between uploads to the archive; `nil` without an archive.
    package internal(set) var archiveNanoseconds: UInt64?

    package init(
        location: BackupLocation, intervalSeconds: Int64, retention: BackupRetention,
        s3: S3Settings, recipients: [AgeKey] = []
    ) {
        self.location = location
        intervalNanoseconds = max(1, intervalSeconds) * 1_000_000_000
        self.retention = retention
        self.s3 = s3
        self.recipients = recipients
    }
}

/// A directory or a prefix in an S3-compatible store.
package enum BackupLocation: Sendable, Hashable, CustomStringConvertible {
    case directory(String)
    /// An S3 bucket and a prefix in it. The prefix has no slash at its ends, and may be empty.
    case bucket(String, prefix: String)

    /// Parses `file:///path` or `s3://bucket/prefix`.
    package init(_ url: String) throws(ValueError) {
        func path(after scheme: String) -> String? {
            guard url.hasPrefix(scheme) else { return nil }
            var rest = url.dropFirst(scheme.count)
            while rest.count > 1, rest.hasSuffix("/") { rest.removeLast() }
            return String(rest)
        }
        try S3Settings.rejectKeys(in: url)
        if let path = path(after: "file://"), path.hasPrefix("/") {
            self = .directory(path)
        } else if let path = path(after: "s3://"), let bucket = path.split(separator: "/").first,
            path.hasPrefix(bucket)
        {
            self = .bucket(String(bucket), prefix: String(path.dropFirst(bucket.count + 1)))
        } else {
            throw ValueError("\"\(url)\" is not file:///PATH or s3://BUCKET/PREFIX")
        }
    }

    package var description: String {
        switch self {
        case .directory(let path): "file://\(path)"
        case .bucket(let name, let prefix): "s3://\(name)\(prefix.isEmpty ? "" : "/\(prefix)")"
        }
    }
}

/// Which backups to keep when old ones are deleted after a new backup.
package enum BackupRetention: Sendable, Hashable {
    case all
    case newest(Int)
    case age(nanoseconds: Int64)

    /// Parses a number of backups or an age such as `168h`; 0 keeps all.
    package init(_ text: String) throws(ValueError) {
        if let number = Int(text), number >= 0 {
            self = number == 0 ? .all : .newest(number)
        } else if let age = try? GoSyntax.duration(text), age > 0 {
            self = .age(nanoseconds: age)
        } else {
            throw ValueError(
                "\"\(text)\" is neither a number of backups nor an age such as 168h")
        }
    }
}

/// How to connect to an S3-compatible store. For an empty value, the environment variable of AWS's
/// tools is used.
package struct S3Settings: Sendable, Hashable {
    /// Where a request names its bucket: in the path, or in the host name.
    package enum AddressingStyle: String, Sendable, CaseIterable {
        case auto, path, virtual
    }

    /// The URL of the store, such as `https://minio.example.com:9000`.
    package var endpoint = ""
    package var region = ""
    package var credentialsFile = ""
    package var style = AddressingStyle.auto
    package var usesInstanceMetadata = false

    package init() {}

    /// - Parameter text: returns the value of a setting, such as `backup-s3-region`.
    package init(text: (String) -> String) throws(ValueError) {
        endpoint = text("backup-s3-endpoint")
        try S3Settings.rejectKeys(in: endpoint)
        guard endpoint.isEmpty || endpoint.hasPrefix("http://") || endpoint.hasPrefix("https://")
        else { throw ValueError("\"\(endpoint)\" is not http://HOST:PORT or https://HOST:PORT") }
        guard let style = AddressingStyle(rawValue: text("backup-s3-addressing-style")) else {
            throw ValueError("--backup-s3-addressing-style must be auto, path or virtual")
        }
        self.style = style
        region = text("backup-s3-region")
        credentialsFile = text("backup-s3-credentials-file")
        guard let isOn = try? GoSyntax.bool(text("backup-s3-instance-metadata")) else {
            throw ValueError("--backup-s3-instance-metadata must be true or false")
        }
        usesInstanceMetadata = isOn
    }

    /// Throws if a URL has a user, a password or a query. The error does not quote them.
    package static func rejectKeys(in url: String) throws(ValueError) {
        let shown = Secrets.hidden(inAddress: url)
        if shown == url || url.hasPrefix("file:///") { return }
        throw ValueError(
            "\"\(shown)\" must have neither credentials nor a query; put the keys into "
                + "--backup-s3-credentials-file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
    }
}
