//  The names in certificates, and revocation lists.

import Foundation
import NIOSSL
import RuntimeCore
import SwiftASN1
import TestSupport
import Testing
import X509

@testable import EtcdTLS

@Suite("Peer certificates", .oneAtATime)
struct TLSCertificateTests {
    private func certificate(
        _ name: String = "alice", _ dnsNames: [String] = [], _ addresses: [[UInt8]] = []
    ) throws -> X509Certificate {
        let leaf = try TestCA("ca").leaf(name, dnsNames: dnsNames, addresses: addresses)
        return try X509Certificate(der: try PEMDocument(pemString: leaf.certificate).derBytes)
    }

    @Test("contain the client's name")
    func info() throws {
        let shown = try certificate("alice", ["a.example", "*.b"], [[127, 0, 0, 1]])
        #expect(shown.commonName == "alice")
        #expect(shown.dnsNames == ["a.example", "*.b"])
        #expect(shown.addressTexts == ["127.0.0.1"])
        #expect(shown.extensions.purposes.count == 2)
        #expect(try certificate().extensions.names == nil)
    }

    @Test(
        "match a name or an address, or have Go's error",
        arguments: [
            ("a.example", nil), ("A.Example", nil), ("x.b.example", nil), ("10.0.0.1", nil),
            ("::ffff:10.0.0.1", nil), ("2001:db8::1", nil), ("a.example.", nil),
            ("x.y.b.example", "x509: certificate is valid for a.example, *.b.example, not "),
            ("b.example", "x509: certificate is valid for a.example, *.b.example, not b.example"),
            (".b.example", "x509: certificate is valid for a.example"),
            ("10.0.0.2", "x509: certificate is valid for 10.0.0.1, 2001:db8::1, not 10.0.0.2"),
            ("", "x509: certificate is valid for a.example"),
        ] as [(String, String?)])
    func matching(host: String, rejection: String?) throws {
        let v6: [UInt8] = [0x20, 1, 0xD, 0xB8] + [UInt8](repeating: 0, count: 11) + [1]
        let shown = try certificate("x", ["a.example", "*.b.example"], [[10, 0, 0, 1], v6])
        if let rejection {
            #expect(try #require(shown.rejection(of: host)).hasPrefix(rejection))
        } else {
            #expect(shown.rejection(of: host) == nil)
        }
    }

    /// Returns a DER field of less than 128 bytes.
    private func field(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        [tag, UInt8(content.count)] + content
    }

    @Test(
        "have the host of a URI, which name constraints are compared with",
        arguments: [
            ("spiffe://a.example:1/b", "a.example"), ("//a.example/b", "a.example"),
            ("https://a.example@b.example", "b.example"), ("https://[::1]", "[::1]"),
            ("https://[::1", nil), ("https://a.example:b", nil), ("https://a:1:2", nil),
        ] as [(String, String?)])
    func uri(text: String, host: String?) {
        let names = try? AlternativeName.list(field(0x30, field(0x86, Array(text.utf8)))[...])
        let expected: [AlternativeName]? = host.map { [.uri(text, host: $0)] }
        #expect(names == expected)
    }

    @Test("of a CA that is limited to one address have no other", arguments: [4, 16])
    func addressConstraint(count: Int) throws {
        let address = [UInt8](repeating: 1, count: count)
        let mask = [UInt8](repeating: 255, count: count)
        let permitted = field(0xA0, field(0x30, field(0x87, address + mask)))
        let constraints = try NameConstraints(field(0x30, permitted)[...])
        try constraints.check([.address(address)])
        let neighbor: [UInt8] = Array(address.dropLast()) + [2]
        let ofOtherFamily = [UInt8](repeating: 1, count: 20 - count)
        for other in [neighbor, ofOtherFamily] {
            #expect(throws: TLSError.self) { try constraints.check([.address(other)]) }
        }
    }

    @Test("without names match everywhere, and by address without a lookup")
    func source() throws {
        func decision(_ shown: X509Certificate, _ source: String) -> SourceAddressCheck.Decision {
            SourceAddressCheck(certificate: shown, source: source).decision()
        }
        #expect(decision(try certificate(), "10.0.0.1") == .passed)
        let bound = try certificate("x", [], [[10, 0, 0, 1]])
        #expect(decision(bound, "10.0.0.1") == .passed)
        #expect(
            decision(bound, "10.0.0.2")
                == .rejected("x509: certificate is valid for 10.0.0.1, not 10.0.0.2"))
        #expect(decision(try certificate("x", ["a"], [[10, 0, 0, 1]]), "10.0.0.2") == .undecided)
        #expect(decision(try certificate("x", ["a"]), "10.0.0.2") == .undecided)
    }

    @Test("are compared with the addresses of their names")
    func lookUp() throws {
        let local = SourceAddressCheck(
            certificate: try certificate("x", ["localhost"]), source: "127.0.0.1")
        #expect(local.lookUp() == .passed)
        let away = SourceAddressCheck(
            certificate: try certificate("x", ["localhost"]), source: "192.0.2.1")
        guard case .rejected(let reason) = away.lookUp() else {
            Issue.record("192.0.2.1 is accepted as localhost")
            return
        }
        #expect(
            reason.hasPrefix(
                "tls: \"192.0.2.1\" does not match any of DNSNames [\"localhost\"]"))
    }

    @Test("are cached by content, up to a limit")
    func cache() throws {
        var memo = PeerCertificateCache()
        for number in 0..<70 {
            let leaf = try TestCA("ca").leaf("client \(number)")
            let shown = try NIOSSLCertificate(bytes: Array(leaf.certificate.utf8), format: .pem)
            for _ in 0..<2 {
                #expect(try memo.certificate(shown).commonName == "client \(number)")
            }
            #expect(memo.known.count == (number < 64 ? number + 1 : number - 63))
        }
    }

    @Test("must be valid")
    func malformed() {
        for bytes in [[], [0x30], [0x30, 0x80], [UInt8](repeating: 0x30, count: 500)] {
            #expect(throws: (any Error).self) { try X509Certificate(der: bytes) }
        }
    }
}

@Suite("Revocation lists", .oneAtATime)
struct RevocationListTests {
    @Test("contain serial numbers, in DER or PEM, with or without a next update")
    func content() throws {
        for hasNextUpdate in [true, false] {
            let bytes = try TestCA.revocationList(
                [[0, 0xFF, 1], [7]], hasNextUpdate: hasNextUpdate)
            let pem = PEMDocument(type: "X509 CRL", derBytes: bytes).pemString
            for list in [try RevocationList(bytes), try RevocationList(Array(pem.utf8))] {
                #expect(list.contains([0xFF, 1]) && list.contains([0, 0, 7]))
                #expect(!list.contains([1]) && !list.contains([]))
            }
            let empty = try TestCA.revocationList([], hasNextUpdate: hasNextUpdate)
            #expect(try !RevocationList(empty).contains([7]))
        }
    }

    @Test("that are invalid are errors")
    func malformed() throws {
        let whole = try TestCA.revocationList([[1], [2], [3]])
        for count in whole.indices {
            #expect(throws: TLSError.self) { try RevocationList(Array(whole[..<count])) }
        }
        var random = RandomSource(seed: 1)
        for _ in 0..<2_000 {
            var bytes = whole
            for _ in 0..<3 {
                bytes[Int.random(in: bytes.indices, using: &random)] = UInt8.random(
                    in: 0...255, using: &random)
            }
            _ = try? RevocationList(bytes)
        }
    }
}

@Suite("Generated certificates", .oneAtATime)
struct SelfSignedCertificateTests {
    @Test("have etcd's form: P-521, for servers, with each given host once")
    func content() throws {
        let end = Date.now + 86_400
        let made = try SelfSignedCertificate(
            hosts: ["localhost", "127.0.0.1", "::1", "localhost"], notBefore: .now, notAfter: end)
        let parsed = try Certificate(pemEncoded: made.certificate)
        #expect(parsed.subject == parsed.issuer && "\(parsed.subject)" == "O=etcd")
        #expect(parsed.signatureAlgorithm == .ecdsaWithSHA512)
        #expect(abs(parsed.notValidAfter.timeIntervalSince(end)) < 2)
        let names = try #require(try parsed.extensions.subjectAlternativeNames)
        #expect(names.count == 3)
        #expect(try parsed.extensions.extendedKeyUsage == ExtendedKeyUsage([.serverAuth]))
        #expect(parsed.publicKey.isValidSignature(parsed.signature, for: parsed))
        #expect(made.key.hasPrefix("-----BEGIN EC PRIVATE KEY-----"))
    }

    @Test("can be used by a server")
    func serves() throws {
        let directory = TemporaryDirectory()
        let made = try SelfSignedCertificate(
            hosts: ["a"], notBefore: .now, notAfter: .now + 60)
        var options = TLSOptions()
        options.certificateFile = try directory.write("c", made.certificate)
        options.keyFile = try directory.write("k", made.key)
        _ = try TLSContext(options).server()
    }
}
