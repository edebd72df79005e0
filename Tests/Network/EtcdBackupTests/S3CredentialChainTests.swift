//  The sources of S3 credentials. A function stands for all servers, so that no test has a socket.

import CommandLineParser
import EtcdBackupPolicy
import EtcdConfig
import EtcdHTTPClient
import NIOCore
import NIOHTTP1
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdBackup

/// STS, a container agent and the instance metadata. Credentials are valid for an hour, and their
/// access key is the number of requests so far.
private final class RoleServers: Sendable {
    let clock = ManualClock()
    let status = Locked(200)
    private let received = Locked<[String]>([])

    var requests: [String] { received.withLock { $0 } }

    func respond(to request: HTTPClientRequest, isLocal: Bool) -> HTTPClientResponse {
        let words =
            [isLocal ? "local" : "remote", request.method, request.origin + request.target]
            + request.headers.map(\.value) + [String(buffer: request.body)]
        received.withLock { $0.append(words.joined(separator: " ").trimmingBlanks) }
        let fields = [
            "AccessKeyId": "\(requests.count)", "SecretAccessKey": "secret",
            isLocal ? "Token" : "SessionToken": "session",
            "Expiration": CivilDate(clock.now().wall.advanced(bySeconds: 3_600)).text(),
        ]
        let body =
            switch request.target {
            case "/latest/api/token": "imds-token"
            case "/latest/meta-data/iam/security-credentials/": "etcd\n"
            case "/": fields.map { "<\($0)>\($1)</\($0)>" }.joined()
            default: "{" + fields.map { "\"\($0)\":\"\($1)\"" }.joined(separator: ",") + "}"
            }
        return HTTPClientResponse(
            status: status.withLock { $0 }, headers: [:], body: ByteBuffer(string: body))
    }
}

@Suite(.oneAtATime) struct S3CredentialChainTests {
    private static let container = ["AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1:9/role"]

    private let place = TemporaryDirectory()
    private let servers = RoleServers()

    private func chain(_ environment: [String: String], file: String = "", metadata: Bool = false)
        -> S3CredentialChain
    {
        var settings = S3Settings()
        settings.credentialsFile = file
        settings.usesInstanceMetadata = metadata
        return S3CredentialChain(
            settings, environment: environment, region: "cn-north-1", clock: servers.clock,
            send: servers.respond)
    }

    private func write(_ text: String, to name: String) throws -> String {
        let path = "\(place.path)/\(name)"
        try PosixFileSystem().createDirectory(parentPath(of: path), permissions: 0o700)
        try PosixFileSystem().write(Array(text.utf8), to: path)
        return path
    }

    private func keys(_ name: String) -> String {
        "aws_access_key_id = \(name)\r\naws_secret_access_key=a=b\naws_session_token =\n"
    }

    @Test("The configured file overrides the environment, which overrides profiles and roles")
    func order() async throws {
        _ = try write("[other]\n\(keys("other"))[default]\n\(keys("home"))", to: ".aws/credentials")
        _ = try write("[profile third]\n\(keys("third"))", to: ".aws/config")
        var environment = Self.container
        environment["HOME"] = place.path
        #expect(
            try await chain(environment).current()
                == S3Credentials(accessKey: "home", secretKey: "a=b", sessionToken: nil))
        for name in ["other", "third"] {
            environment["AWS_PROFILE"] = name
            #expect(try await chain(environment).current().accessKey == name)
        }
        environment["AWS_ACCESS_KEY_ID"] = "variable"
        environment["AWS_SECRET_ACCESS_KEY"] = "secret"
        #expect(try await chain(environment).current().accessKey == "variable")
        let fromFile = chain(environment, file: "\(place.path)/keys")
        for name in ["first", "rotated"] {
            _ = try write(keys(name), to: "keys")
            #expect(try await fromFile.current().accessKey == name)
        }
        #expect(servers.requests.isEmpty)
    }

    @Test("A byte order mark does not hide the first heading, and invalid bytes are an error")
    func encodings() async throws {
        let file = try write("\u{FEFF}[other]\n\(keys("other"))", to: "keys")
        let other = chain(["AWS_PROFILE": "other"], file: file)
        #expect(try await other.current().accessKey == "other")
        await #expect(throws: BackupError.self) { try await chain([:], file: file).current() }
        try PosixFileSystem().write([0x23, 0xE4, 0x0A] + keys("a").utf8, to: file)
        #expect(try await other.current().accessKey == "a")
        try PosixFileSystem().write(
            keys("a").utf8 + Array("aws_session_token=".utf8) + [0xE4], to: file)
        await #expect(throws: BackupError.self) { try await other.current() }
        let repaired = chain(["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b\u{FFFD}"])
        await #expect(throws: BackupError.self) { try await repaired.current() }
        var environment = Self.container
        environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = try write("a\nb\n", to: "token")
        await #expect(throws: BackupError.self) { try await chain(environment).current() }
        #expect(servers.requests.isEmpty)
    }

    @Test("The operator's own AWS settings do not affect the configured credentials file")
    func namedFile() async throws {
        _ = try write("[default]\nrole_arn = r\naws_session_token = t\n", to: ".aws/config")
        let file = try write("[default]\n\(keys("first"))[second]\n\(keys("second"))", to: "keys")
        for (profile, key) in [("default", "first"), ("unrelated", "first"), ("second", "second")] {
            let chain = chain(["HOME": place.path, "AWS_PROFILE": profile], file: file)
            #expect(
                try await chain.current()
                    == S3Credentials(accessKey: key, secretKey: "a=b", sessionToken: nil))
        }
    }

    @Test("A web identity goes to the STS that the profile names")
    func stsOfProfile() async throws {
        let config = try write(
            "[default]\nservices = own\n[services own]\n"
                + "sts =\n  endpoint_url = http://sts.invalid\n",
            to: "config")
        _ = try await chain([
            "AWS_CONFIG_FILE": config, "AWS_ROLE_ARN": "r",
            "AWS_WEB_IDENTITY_TOKEN_FILE": try write("a\n", to: "token"),
        ]).current()
        #expect(servers.requests.first?.hasPrefix("remote POST http://sts.invalid/ ") == true)
    }

    @Test("Random layouts of the shared files give the endpoint that they name for S3")
    func endpointOfProfile() throws {
        var random = RandomSource(seed: 1)
        for _ in 0..<200 {
            let margin = String(repeating: " ", count: .random(in: 0...2, using: &random))
            func block(_ service: String, _ url: String) -> String {
                let filler = ["", "# s3 =\n", "\n", "; note\n"].randomElement(using: &random) ?? ""
                return "\(margin)\(service) =\n\(filler)\(margin)\tendpoint_url = \(url)\n"
            }
            let (hasOwn, hasService) = (Bool.random(using: &random), Bool.random(using: &random))
            let profile = [
                "\(margin)services = own\n", block("sqs", "wrong"),
                hasOwn ? "\(margin)endpoint_url = profile\n" : "",
            ]
            let own = [block("sts", "wrong"), hasService ? block("s3", "service") : ""]
            let sections = [
                "[default]\n" + profile.shuffled(using: &random).joined(),
                "[services  own]\n" + own.shuffled(using: &random).joined(),
                "[services other]\n" + block("s3", "wrong"),
            ]
            let file = try write(sections.shuffled(using: &random).joined(), to: "config")
            let found = try S3Profile(credentialsFile: "", ["AWS_CONFIG_FILE": file])
            let expected: String? = hasService ? "service" : hasOwn ? "profile" : nil
            #expect(try found.endpoint(of: "s3") == expected)
        }
    }

    @Test("Each kind of role is requested by its protocol, and only STS through a proxy")
    func protocols() async throws {
        let token = try write("a+b\n", to: "token")
        for environment in [
            ["AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:r"],
            [
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/v2/id",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token,
            ],
            ["AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://[::1]/"],
        ] {
            #expect(
                try await chain(environment, metadata: true).current().sessionToken == "session")
        }
        #expect(
            servers.requests == [
                "remote POST https://sts.cn-north-1.amazonaws.com.cn/ "
                    + "application/x-www-form-urlencoded Action=AssumeRoleWithWebIdentity"
                    + "&RoleArn=arn%3Ar&RoleSessionName=etcd-swift&Version=2011-06-15"
                    + "&WebIdentityToken=a%2Bb",
                "local GET http://169.254.170.2/v2/id a+b",
                "local PUT http://[::1]/latest/api/token 60",
                "local GET http://[::1]/latest/meta-data/iam/security-credentials/ imds-token",
                "local GET http://[::1]/latest/meta-data/iam/security-credentials/etcd imds-token",
            ])
    }

    @Test(
        "The instance metadata is opt-in, and never replaces a source that is wrong",
        arguments: [
            ([:], "--backup-s3-instance-metadata"),
            (["AWS_EC2_METADATA_DISABLED": "True"], "forbids"),
            (["AWS_ACCESS_KEY_ID": "id"], "AWS_SECRET_ACCESS_KEY is not"),
            (["AWS_SHARED_CREDENTIALS_FILE": "/"], "cannot read"),
            (["AWS_PROFILE": "typo"], "the profile [typo]"),
            (["AWS_WEB_IDENTITY_TOKEN_FILE": "/no/token"], "AWS_ROLE_ARN"),
            (["AWS_WEB_IDENTITY_TOKEN_FILE": "/no/token", "AWS_ROLE_ARN": "r"], "/no/token"),
            (["AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.example.com/"], "needs https"),
            (["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": ".example.com/"], "needs https"),
        ])
    func noFallback(environment: [String: String], message: String) async {
        let error = await #expect(throws: BackupError.self) {
            try await chain(environment, metadata: !environment.isEmpty).current()
        }
        #expect(error?.description.contains(message) == true)
        #expect(servers.requests.isEmpty)
    }

    @Test(
        "A role's credentials are refreshed early, and used until they expire if the server fails")
    func refresh() async throws {
        let chain = chain(Self.container)
        func key(afterMinutes minutes: UInt64) async -> String? {
            servers.clock.advance(milliseconds: minutes * 60_000)
            return try? await chain.current().accessKey
        }
        #expect(await key(afterMinutes: 0) == "1")
        #expect(await key(afterMinutes: 29) == "1")
        #expect(await key(afterMinutes: 2) == "2")
        await chain.discard()
        #expect(await key(afterMinutes: 0) == "3")
        servers.status.withLock { $0 = 500 }
        #expect(await key(afterMinutes: 40) == "3")
        #expect(await key(afterMinutes: 1) == "3")
        #expect(servers.requests.count == 4)
        #expect(await key(afterMinutes: 20) == nil)
    }
}
