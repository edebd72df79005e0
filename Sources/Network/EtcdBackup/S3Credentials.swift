//  The credentials for an S3-compatible store.

import EtcdBackupPolicy
import Glibc
import RuntimeCore
import RuntimePosix

struct S3Credentials: Sendable, Hashable {
    let accessKey: String
    let secretKey: String
    /// Empty for permanent credentials.
    let sessionToken: String

    /// Reads the credentials from `file`. If `file` is empty, takes them from the environment
    /// variables of AWS's tools, or from the file that `AWS_SHARED_CREDENTIALS_FILE` names.
    static func read(file: String) throws(BackupError) -> S3Credentials {
        let variables = S3Credentials(
            accessKey: variable("AWS_ACCESS_KEY_ID"), secretKey: variable("AWS_SECRET_ACCESS_KEY"),
            sessionToken: variable("AWS_SESSION_TOKEN"))
        if file.isEmpty, variables.isComplete { return variables }
        let path = file.isEmpty ? variable("AWS_SHARED_CREDENTIALS_FILE") : file
        if path.isEmpty {
            throw BackupError(
                "no credentials for the S3 store: set AWS_ACCESS_KEY_ID and "
                    + "AWS_SECRET_ACCESS_KEY, or --backup-s3-credentials-file")
        }
        let text: String
        do {
            text = String(decoding: try PosixFileSystem().contents(of: path), as: UTF8.self)
        } catch {
            throw BackupError("cannot read the credentials for the S3 store: \(error)")
        }
        let credentials = S3Credentials(file: text)
        if !credentials.isComplete {
            throw BackupError(
                "\(path) has no aws_access_key_id and aws_secret_access_key in its section "
                    + "[default]")
        }
        return credentials
    }

    private init(accessKey: String, secretKey: String, sessionToken: String) {
        self.accessKey = accessKey
        self.secretKey = secretKey
        self.sessionToken = sessionToken
    }

    /// Parses lines `name = value` of the section `[default]`, or of a file without sections.
    init(file text: String) {
        var values: [String: String] = [:]
        var isDefault = true
        for line in text.split(whereSeparator: \.isNewline) {
            let line = line.filter { !$0.isWhitespace }
            if line.hasPrefix("[") { isDefault = line == "[default]" }
            guard isDefault, let equals = line.firstIndex(of: "=") else { continue }
            values[String(line[..<equals])] = String(line[line.index(after: equals)...])
        }
        self.init(
            accessKey: values["aws_access_key_id"] ?? "",
            secretKey: values["aws_secret_access_key"] ?? "",
            sessionToken: values["aws_session_token"] ?? "")
    }

    private var isComplete: Bool { !accessKey.isEmpty && !secretKey.isEmpty }

    /// Returns the value of an environment variable; empty if it is not set.
    static func variable(_ name: String) -> String {
        getenv(name).map { String(cString: $0) } ?? ""
    }
}
