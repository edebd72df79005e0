//  The settings of scheduled backups.

import TestSupport
import Testing

@testable import EtcdConfig

@Suite(.oneAtATime) struct BackupRuleTests {
    @Test(
        "A URL names a directory or a prefix in a bucket",
        arguments: [
            ("file:///var/backups/", BackupLocation.directory("/var/backups")),
            ("file:///", .directory("/")),
            ("s3://bucket", .bucket("bucket", prefix: "")),
            ("s3://bucket/", .bucket("bucket", prefix: "")),
            ("s3://bucket/a/b/", .bucket("bucket", prefix: "a/b")),
        ])
    func locations(url: String, location: BackupLocation) throws {
        #expect(try BackupLocation(url) == location)
    }

    @Test("There are no backups without a URL, and one an hour with it")
    func defaults() throws {
        #expect(try #require(started(load(["--backup-interval=5m"]))).backup == nil)
        let backup = try #require(started(load(["--backup-url=file:///b"]))?.backup)
        #expect(backup.intervalNanoseconds == 3_600_000_000_000)
        #expect(backup.retention == .newest(168))
    }

    @Test(
        "A secret key in place of a recipient is an error that does not show it",
        arguments: ["AGE-SECRET-KEY-1SKSCG45", "“AGE-SECRET-KEY-1SKSCG45”"])
    func secretKey(value: String) {
        let arguments = ["--backup-url=s3://b", "--backup-recipients", value]
        let (text, code) = check(arguments)
        #expect(code != 0 && text.contains("this is a secret key"))
        #expect(!"\(text) \(load(arguments, for: .print))".contains("SKSCG45"))
    }

    @Test(
        "Invalid values are errors that say what is allowed",
        arguments: [
            (["--backup-url=/b"], "\"/b\" is not file:///PATH or s3://BUCKET/PREFIX"),
            (
                [
                    "--backup-url=s3://b", "--backup-recipients",
                    "age1tz33s8rfyqqfctjrd240rjfdl3c5u7p22xd27ymh2a44pzmfvg0stjq30p",
                ], "is mistyped"
            ),
            (["--backup-url=s3://b", "--backup-recipients=ssh-ed25519 AAAA"], "not an X25519"),
            (["--backup-url=file://b"], "\"file://b\" is not file:///PATH"),
            (["--backup-url=s3:///b"], "\"s3:///b\" is not file:///PATH"),
            (["--backup-url=file:///b", "--backup-interval=10ms"], "must be at least 1s"),
            (
                ["--backup-url=file:///b", "--backup-retention=7d"],
                "\"7d\" is neither a number of backups nor an age such as 168h"
            ),
            (
                ["--backup-url=s3://b", "--backup-s3-endpoint=minio:9000"],
                "\"minio:9000\" is not http://HOST:PORT or https://HOST:PORT"
            ),
        ])
    func errors(arguments: [String], message: String) {
        let (text, code) = check(arguments)
        #expect(code != 0)
        #expect(text.contains(message), "\(text)")
    }
}
