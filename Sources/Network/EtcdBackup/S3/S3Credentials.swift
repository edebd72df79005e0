//  The credentials for an S3-compatible store, and the profiles in which AWS's tools keep them.

import CommandLineParser
import EtcdBackupPolicy
import EtcdConfig
import RuntimeCore
import RuntimePosix

struct S3Credentials: Sendable, Hashable {
    let accessKey: String
    let secretKey: String
    /// `nil` for permanent credentials.
    let sessionToken: String?

    /// Returns `nil` if one of the two keys is missing.
    init?(accessKey: String?, secretKey: String?, sessionToken: String?) {
        guard let accessKey, let secretKey else { return nil }
        self.accessKey = accessKey
        self.secretKey = secretKey
        self.sessionToken = sessionToken
    }
}

/// One section of AWS's shared files, `~/.aws/config` and `~/.aws/credentials`.
struct S3Profile {
    /// The value of `AWS_PROFILE`, or `default`.
    private(set) var name: String
    /// A key that is indented below a line such as `s3 =` has the form `s3.endpoint_url`.
    private var values: [String: String] = [:]
    /// The sections `[services NAME]` by their names, with keys as in `values`.
    private var services: [String: [String: String]] = [:]

    /// Reads the profile from both files, or from `credentialsFile` alone unless that is empty. If
    /// `credentialsFile` lacks the profile of `AWS_PROFILE`, its default profile is used.
    ///
    /// - Throws: if a file that a setting or a variable names cannot be read. As in AWS's SDKs,
    ///   that of a variable may be missing.
    init(credentialsFile: String, _ environment: [String: String]) throws(BackupError) {
        name = environment["AWS_PROFILE"] ?? "default"
        let files = PosixFileSystem()
        func read(_ variable: String, otherwise name: String) throws -> [UInt8] {
            if let path = environment[variable] {
                return try files.info(path) == nil ? [] : files.readToEnd(path)
            }
            return environment["HOME"].flatMap { try? files.readToEnd("\($0)/.aws/\(name)") } ?? []
        }
        do {
            if credentialsFile.isEmpty {
                try add(try read("AWS_CONFIG_FILE", otherwise: "config"))
                try add(try read("AWS_SHARED_CREDENTIALS_FILE", otherwise: "credentials"))
                return
            }
            let content = try files.readToEnd(credentialsFile)
            for section in [name, "default"] where isEmpty {
                name = section
                try add(content)
            }
        } catch {
            throw BackupError("cannot read the credentials for the S3 store: \(error)")
        }
    }

    var isEmpty: Bool { values.isEmpty }

    subscript(key: String) -> String? { values[key] }

    /// Returns the URL that the profile gives for a service such as `s3`; `nil` for Amazon's.
    ///
    /// - Throws: if the profile names a section `[services]` that does not exist.
    func endpoint(of service: String) throws(BackupError) -> String? {
        let key = "\(service).endpoint_url"
        let own = self[key] ?? self["endpoint_url"]
        guard let section = self["services"] else { return own }
        guard let endpoints = services[section] else {
            throw BackupError(
                "the AWS profile [\(name)] needs a section [services \(section)], which is missing")
        }
        return endpoints[key] ?? own
    }

    var credentials: S3Credentials? {
        S3Credentials(
            accessKey: self["aws_access_key_id"], secretKey: self["aws_secret_access_key"],
            sessionToken: self["aws_session_token"])
    }

    /// Throws unless the profile has keys, or a web identity.
    ///
    /// - Parameter file: the credentials file of the settings; empty for the shared files.
    func checkCredentials(file: String) throws(BackupError) {
        if credentials != nil && self["role_arn"] == nil || self["web_identity_token_file"] != nil {
            return
        }
        throw BackupError(
            "the profile [\(name)] of \(file.isEmpty ? "the shared AWS files" : file) must have "
                + "either aws_access_key_id and aws_secret_access_key, or role_arn and "
                + "web_identity_token_file")
    }

    /// Adds the lines `key = value` of this profile's section, those before the first section,
    /// and the sections `[services NAME]`.
    private mutating func add(_ file: [UInt8]) throws(ValueError) {
        if file.contains(0) { throw ValueError("the file is not UTF-8 text") }
        var section = [name]
        var parent: (key: String, indentation: Int)?
        for line in String(file: file).split(whereSeparator: \.isNewline) {
            let parts = line.split(separator: "=", maxSplits: 1).map(\.trimmingBlanks)
            guard let first = parts.first, let mark = first.first, !"#;".contains(mark) else {
                continue
            }
            if mark == "[" {
                section = first.dropFirst().prefix { $0 != "]" }
                    .split(whereSeparator: \.isWhitespace).map(String.init)
                parent = nil
                continue
            }
            var key = first.lowercased()
            let indentation = line.prefix(while: \.isWhitespace).count
            let hasValue = parts.count == 2 && !parts[1].isEmpty
            if let parent, indentation > parent.indentation {
                key = "\(parent.key).\(key)"
            } else {
                parent = hasValue ? nil : (key, indentation)
            }
            guard hasValue else { continue }
            if section.count == 2, section[0] == "services" {
                services[section[1], default: [:]][key] = parts[1]
            } else if [name, "profile \(name)"].contains(section.joined(separator: " ")) {
                do {
                    values[key] =
                        key.hasPrefix("aws_") ? try PasswordText.read(value: parts[1]) : parts[1]
                } catch {
                    throw ValueError("\(key): \(error)")
                }
            }
        }
    }
}
