//  TLS files: validation, and reloading after changes.

import NIOCore
import NIOEmbedded
import NIOSSL
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTLS

@Suite("TLS files", .oneAtATime)
struct TLSContextTests {
    private func failure(_ options: TLSOptions) throws -> String {
        do throws(TLSError) {
            _ = try TLSContext(options)
        } catch {
            return error.description
        }
        Issue.record("no error")
        return ""
    }

    @Test("that do not match are rejected with etcd's texts")
    func rejections() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        let good = try directory.options(try ca.leaf("a"), ca: ca)
        let other = try directory.write("other.pem", try ca.leaf("b").key)
        let junk = try directory.write("junk.pem", "-----BEGIN NOTHING-----\n")
        func changed(_ change: (inout TLSOptions) -> Void) throws -> String {
            var options = good
            change(&options)
            return try failure(options)
        }
        #expect(
            try changed { $0.keyFile = "" }
                == "KeyFile and CertFile must both be present[key: , "
                + "cert: \(good.certificateFile)]")
        #expect(
            try changed { $0.certificateFile = "/nix" }
                == "open /nix: no such file or directory")
        #expect(
            try changed { $0.keyFile = other }.hasPrefix(
                "tls: private key does not match public key"))
        #expect(
            try changed { $0.certificateFile = junk }.hasPrefix(
                "tls: failed to find any PEM data in certificate input"))
        #expect(
            try changed { $0.keyFile = junk }.hasPrefix(
                "tls: failed to find any PEM data in key input"))
        #expect(try changed { $0.trustedCAFile = junk }.contains(junk))
        #expect(try changed { $0.clientKeyFile = other }.contains("must both be present"))
    }

    @Test(
        "that are joined, swapped or in the wrong order are read whole, or refused with the cause")
    func savedForms() throws {
        let directory = TemporaryDirectory()
        let (old, new) = (try TestCA("old"), try TestCA("new"))
        let leaf = try old.leaf("a")
        var options = try directory.options(leaf, ca: old)
        try directory.write("cert.pem", "\u{FEFF}" + leaf.certificate)
        try directory.write(
            "key.pem", "\u{FEFF}" + leaf.key.replacing("PRIVATE", with: "RSA PRIVATE"))
        try directory.write("ca.pem", try old.pem() + new.pem())
        _ = try TLSContext(options)
        #expect(try CertificateSummary.read(options.trustedCAFile).map(\.name) == ["old", "new"])
        var lines = try old.pem().split(separator: "\n")
        lines.remove(at: 3)
        try directory.write("ca.pem", try new.pem() + lines.joined(separator: "\n"))
        #expect(try failure(options).contains("certificate 2 in the file is invalid"))
        options.trustedCAFile = ""
        try directory.write("cert.pem", try old.pem() + leaf.certificate)
        #expect(try failure(options).contains("wrong order; move certificate 2"))
        swap(&options.certificateFile, &options.keyFile)
        #expect(try failure(options).contains("swapped"))
    }

    @Test("are reloaded after changes, and errors are reported once without any effect")
    func rotation() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        let options = try directory.options(try ca.leaf("a"))
        let notices = Locked<[String]>([])
        let context = try TLSContext(options) { notice in
            let text =
                switch notice {
                case .reloaded: "reloaded"
                case .failed(let error, _): error.description
                }
            notices.withLock { $0.append(text) }
        }
        let first = try context.server()
        #expect(try context.server() === first)
        let next = try ca.leaf("b")
        try directory.write("cert.pem", next.certificate)
        for _ in 0..<3 { #expect(try context.server() === first) }
        #expect(notices.withLock { $0.count } == 1)
        #expect(notices.withLock { $0[0] }.hasPrefix("tls: private key does not match"))
        try directory.write("key.pem", next.key)
        #expect(try context.server() !== first)
        #expect(notices.withLock { $0.last } == "reloaded")
        let second = try context.server()
        context.reload()
        #expect(try context.server() !== second)
        try directory.write("cert.pem", "")
        #expect(throws: Never.self) { try context.server() }
    }

    @Test("with revoked certificates are reloaded, and until then no client is accepted")
    func revocation() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        let leaf = try ca.leaf("x")
        var options = try directory.options(leaf, ca: ca)
        options.revocationFile = "\(directory.path)/list"
        #expect(try failure(options) == "open \(directory.path)/list: no such file or directory")
        try directory.write("list", try TestCA.revocationList([[9]]))
        let context = try TLSContext(options)
        try PosixFileSystem().remove(options.revocationFile)
        _ = try context.server()
        let shown = try X509Certificate(
            NIOSSLCertificate(bytes: Array(leaf.certificate.utf8), format: .pem))
        let missing = try #require(context.rejection(ofClient: shown))
        #expect(missing == "open \(directory.path)/list: no such file or directory")
        try directory.write("list", try TestCA.revocationList([[9]]))
        _ = try context.server()
        #expect(context.rejection(ofClient: shown) == nil)
        try directory.write("list", try TestCA.revocationList([[9], leaf.serial]))
        _ = try context.server()
        let revoked = try #require(context.rejection(ofClient: shown))
        #expect(revoked.hasPrefix("transport: certificate serial "))
        #expect(revoked.hasSuffix(" revoked"))
        try directory.write("list", "junk")
        _ = try context.server()
        #expect(context.rejection(ofClient: shown)?.hasPrefix("malformed") == true)
        #expect(context.hasInvalidFiles())
        try directory.write("list", try TestCA.revocationList([[9]]))
        #expect(!context.hasInvalidFiles() && context.rejection(ofClient: shown) == nil)
    }

    @Test("that could not be read are read again, also without a change")
    func retry() async throws {
        var attempts = 0
        func make() throws(TLSError) -> Int {
            attempts += 1
            if attempts == 2 || attempts == 3 { throw TLSError("too many open files") }
            return attempts
        }
        var files = try ReloadableFiles(["/dev/null"], substitute: { _ in 0 }, make: make)
        #expect(files.refresh(isForced: true, make: make) != nil)
        #expect(files.refresh(make: make) == nil && attempts == 2)
        while attempts < 4 {
            #expect(files.value == 0)
            try await Task.sleep(for: .milliseconds(100))
            _ = files.refresh(make: make)
        }
        #expect(files.value == 4)
    }

    @Test("sessions end when their CA is removed")
    func sessions() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        let context = try TLSContext(
            try directory.options(try ca.leaf("a"), ca: ca))
        let first = try context.server()
        context.endSessions(at: .max)
        #expect(try context.server() === first)
        context.endSessions(at: 1)
        let second = try context.server()
        #expect(second !== first)
        #expect(try context.server() === second)
        // Also while the files cannot be read.
        try directory.write("cert.pem", "")
        #expect(try context.server() === second)
        context.endSessions(at: 1)
        #expect(try context.server() !== second)
    }

    @Test(
        "every cipher suite in the settings is supported",
        arguments: [
            "TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_RSA_WITH_AES_256_CBC_SHA",
            "TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
            "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        ])
    func suites(name: String) throws {
        let directory = TemporaryDirectory()
        var options = try directory.options(try TestCA("ca").leaf("a"))
        options.cipherSuites = [name]
        _ = try TLSContext(options).server()
    }

    @Test("lists of allowed names accept only those")
    func names() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        let leaf = try ca.leaf("alice", dnsNames: ["a.example"])
        let shown = try X509Certificate(
            NIOSSLCertificate(bytes: Array(leaf.certificate.utf8), format: .pem))
        func admits(_ commonNames: [String], _ hostNames: [String]) throws -> Bool {
            var options = try directory.options(leaf, ca: ca)
            options.allowedCommonNames = commonNames
            options.allowedHostNames = hostNames
            return try TLSContext(options).rejection(ofClient: shown) == nil
        }
        #expect(try admits([], []) && admits(["bob", "alice"], []) && admits([], ["a.example"]))
        #expect(try !admits(["bob"], []) && !admits([], ["b.example"]) && !admits(["Alice"], []))
    }

    @Test("a certificate that was revoked during its handshake is rejected")
    func revokedDuringHandshake() throws {
        let directory = TemporaryDirectory()
        let ca = try TestCA("ca")
        var options = try directory.options(try ca.leaf("a"), ca: ca)
        options.revocationFile = try directory.write("crl", try TestCA.revocationList([[7]]))
        let channel = EmbeddedChannel()
        let reason = try TLSContext(options).watchRevocation(of: [[1], [7]], on: channel) { _ in }
        #expect(reason == "transport: certificate serial 07 revoked")
        _ = try channel.finish()
    }

    @Test("a side without a certificate can only connect to others")
    func empty() throws {
        let context = try TLSContext(TLSOptions())
        #expect(throws: TLSError.self) { try context.serverHandler { _, _ in } }
        let channel = EmbeddedChannel()
        try context.addClientHandlers(to: channel.pipeline.syncOperations, for: "a.example")
    }
}

extension TLSContext {
    /// Returns the context that the next accepted connection would get.
    func server() throws -> NIOSSLContext {
        guard let context = refresh().server else { throw TLSError("there is no certificate") }
        return context
    }
}
