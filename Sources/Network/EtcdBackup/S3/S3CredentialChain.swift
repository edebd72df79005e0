//  Finds the credentials for an S3 store in the places where AWS's SDKs look for them.

import CommandLineParser
import EtcdBackupPolicy
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore
import RuntimePosix

/// Provides the credentials for each request. The first source that is configured decides: the
/// credentials file of the settings, the environment, a shared profile, a web identity, the
/// container, or the instance metadata. If that source fails, no later one is tried, because it
/// could have another identity.
actor S3CredentialChain {
    /// Sends one request. If `isLocal` is true, the server belongs to this machine, and no proxy
    /// may be used.
    typealias Send =
        @Sendable (HTTPClientRequest, _ isLocal: Bool) async throws -> HTTPClientResponse
    /// Returns a field of a response with credentials, such as `AccessKeyId`.
    private typealias Fields = (String) -> String?

    /// The hosts from which container credentials may come without TLS, besides 127.0.0.0/8. The
    /// last three are the agents of ECS and EKS.
    private static let containerHosts = [
        "localhost", "[::1]", "169.254.170.2", "169.254.170.23", "[fd00:ec2::23]",
    ]

    private let settings: S3Settings
    private let environment: [String: String]
    private let region: String
    private let clock: any Clock
    private let send: Send
    /// The temporary credentials of a role. The times are Unix seconds.
    private var role: (credentials: S3Credentials, refreshAt: Int, expiresAt: Int)?

    /// - Parameter environment: the variables that are not empty.
    init(
        _ settings: S3Settings, environment: [String: String], region: String, clock: any Clock,
        send: @escaping Send
    ) {
        self.settings = settings
        self.environment = environment
        self.region = region
        self.clock = clock
        self.send = send
    }

    /// Returns valid credentials. Files are read at each call, so that keys can be rotated without
    /// a restart.
    func current() async throws(BackupError) -> S3Credentials {
        let file = settings.credentialsFile
        if file.isEmpty, let accessKey = environment["AWS_ACCESS_KEY_ID"] {
            for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"] {
                do {
                    _ = try PasswordText.read(value: environment[name] ?? "")
                } catch {
                    throw BackupError("cannot use \(name): \(error)")
                }
            }
            guard
                let credentials = S3Credentials(
                    accessKey: accessKey, secretKey: environment["AWS_SECRET_ACCESS_KEY"],
                    sessionToken: environment["AWS_SESSION_TOKEN"])
            else { throw BackupError("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not") }
            return credentials
        }
        let profile = try S3Profile(credentialsFile: file, environment)
        if let credentials = profile.credentials, profile["role_arn"] == nil { return credentials }
        let isRequired =
            !file.isEmpty || environment["AWS_PROFILE"] != nil && profile.isEmpty
            || ["role_arn", "credential_process", "sso_role_name"].contains { profile[$0] != nil }
        if isRequired { try profile.checkCredentials(file: file) }
        return try await credentialsOfRole(profile)
    }

    /// Forgets the credentials of a role, because the store has found them expired.
    func discard() { role = nil }

    /// Returns the credentials of a role, and refreshes them when half of their remaining time has
    /// passed. While the refresh fails, they are used until they expire.
    private func credentialsOfRole(_ profile: S3Profile) async throws(BackupError) -> S3Credentials
    {
        let now = CivilDate(clock.now().wall).unixSeconds
        if let role, now < role.refreshAt { return role.credentials }
        do {
            let field = try await fetchRole(profile)
            guard
                let credentials = S3Credentials(
                    accessKey: field("AccessKeyId"), secretKey: field("SecretAccessKey"),
                    sessionToken: field("SessionToken") ?? field("Token"))
            else { throw BackupError("the response has no AccessKeyId and SecretAccessKey") }
            let end =
                field("Expiration").flatMap { CivilDate(rfc3339: $0.utf8) }?.unixSeconds ?? now
            role = (credentials, refreshAt: (now + end) / 2, expiresAt: end)
            return credentials
        } catch {
            guard let last = role, now < last.expiresAt else {
                throw BackupError("no credentials for the S3 store: \(error)")
            }
            role?.refreshAt = (now + last.expiresAt) / 2
            return last.credentials
        }
    }

    private func fetchRole(_ profile: S3Profile) async throws -> Fields {
        if let file = profile["web_identity_token_file"] {
            return try await assumeRole(profile["role_arn"], tokenFile: file, profile)
        } else if let file = environment["AWS_WEB_IDENTITY_TOKEN_FILE"] {
            return try await assumeRole(environment["AWS_ROLE_ARN"], tokenFile: file, profile)
        } else if let path = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] {
            return try await askContainerAgent(at: "http://169.254.170.2\(path)")
        } else if let url = environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            return try await askContainerAgent(at: url)
        } else if settings.usesInstanceMetadata {
            return try await askInstanceMetadata()
        }
        throw BackupError(
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, --backup-s3-credentials-file or "
                + "--backup-s3-instance-metadata; see troubleshooting.md#backup-failed")
    }

    /// Exchanges a web identity token, such as that of a Kubernetes service account, at STS.
    private func assumeRole(_ role: String?, tokenFile: String, _ profile: S3Profile) async throws
        -> Fields
    {
        guard let role else { throw BackupError("a web identity needs AWS_ROLE_ARN or role_arn") }
        var request = Self.request(
            "POST",
            try environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
                ?? profile.endpoint(of: "sts") ?? S3Address.amazon("sts", in: region),
            ["Content-Type": "application/x-www-form-urlencoded"])
        request.isRepeatable = true
        request.body.writeString(
            S3Request.encoded([
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
                "RoleSessionName": environment["AWS_ROLE_SESSION_NAME"] ?? "etcd-swift",
                "WebIdentityToken": try Self.token(in: tokenFile),
            ]))
        return try await text(of: request, isLocal: false).xmlElement
    }

    private func askContainerAgent(at url: String) async throws -> Fields {
        var request = Self.request("GET", url)
        let host = S3Address.host(of: request.origin)
        let isLoopback = host.hasPrefix("127.") && IPText.bytes(host) != nil
        guard url.hasPrefix("https://") || isLoopback || Self.containerHosts.contains(host) else {
            throw BackupError(
                "the URL for container credentials needs https, a loopback address, or the "
                    + "address of the ECS or EKS agent")
        }
        let file = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]
        if let token = try file.map(Self.token) ?? environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        {
            request.headers.add(name: "Authorization", value: token)
        }
        return Self.fields(ofJSON: try await text(of: request))
    }

    /// Reads the role of an EC2 instance with IMDSv2. It never falls back to version 1.
    private func askInstanceMetadata() async throws -> Fields {
        if environment["AWS_EC2_METADATA_DISABLED"]?.lowercased() == "true" {
            throw BackupError("AWS_EC2_METADATA_DISABLED forbids the use of instance metadata")
        }
        let url = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] ?? "http://169.254.169.254"
        var request = Self.request("PUT", url, ["X-aws-ec2-metadata-token-ttl-seconds": "60"])
        request.target = "/latest/api/token"
        request = Self.request(
            "GET", url, ["X-aws-ec2-metadata-token": try await text(of: request)])
        request.target = "/latest/meta-data/iam/security-credentials/"
        request.target += try await text(of: request).prefix { !$0.isNewline }
        return Self.fields(ofJSON: try await text(of: request))
    }

    /// Returns the body of the response. Throws if its status is not 200.
    private func text(of request: HTTPClientRequest, isLocal: Bool = true) async throws -> String {
        let response = try await send(request, isLocal)
        if response.status == 200 { return String(buffer: response.body) }
        throw BackupError("\(request.origin): \(response.errorText)")
    }

    private static func request(
        _ method: String, _ url: String, _ headers: HTTPHeaders = [:]
    ) -> HTTPClientRequest {
        let parts = url.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
        return HTTPClientRequest(
            method: method, origin: parts.prefix(3).joined(separator: "/"),
            target: "/" + parts.dropFirst(3).joined(), headers: headers)
    }

    private static func token(in file: String) throws -> String {
        let content = try PosixFileSystem().readToEnd(file)
        do {
            return try PasswordText.read(file: content)
        } catch {
            throw BackupError("cannot use the token in \(file): \(error)")
        }
    }

    private static func fields(ofJSON text: String) -> Fields {
        let object = try? JSONValue.parse(Bytes(text))
        return { object?[$0]?.text }
    }
}
