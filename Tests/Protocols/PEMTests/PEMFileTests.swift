//  PEM files as people save, join and damage them.

import PEM
import RuntimeCore
import SwiftASN1
import TestSupport
import Testing

private let comments: [[UInt8]] =
    [
        "# -----BEGIN CERTIFICATE-----", "subject=CN = ca, O = 公司", "Bag Attributes",
        "    friendlyName: ca", "--- END OF CHAIN ---", "0 s:/CN=ca", "# \u{1}\u{1B}[0m", "", " \t",
    ].map { Array($0.utf8) } + [[0x23, 0x20, 0xD6, 0xA4, 0xCA, 0xE9], [0xD6, 0xA4, 0x5C]]

/// Returns blocks whose bytes begin like those of a certificate.
private func blocks(_ random: inout RandomSource) -> [PEMDocument] {
    (0..<Int.random(in: 1...3, using: &random)).map { _ in
        let count = Int.random(in: 256...400, using: &random)
        let body = (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
        return PEMDocument(
            type: "CERTIFICATE", derBytes: [0x30, 0x82, 1, UInt8(count - 256)] + body)
    }
}

private func saved(_ documents: [PEMDocument], _ random: inout RandomSource) -> [UInt8] {
    func pick<Value>(_ values: Value...) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }
    var file: [UInt8] = []
    for document in documents {
        let end = pick("\n", "\r\n", "\r", " \n", "\t\r\n", "\n\n", "\n    ", " ")
        let width = pick(64, 76, 65, 33, 10_000)
        let lines = document.pemString.split(separator: "\n")
        let base64 = Array(lines.dropFirst().dropLast().joined())
        let body = stride(from: 0, to: base64.count, by: width).map {
            String(base64[$0...].prefix(width))
        }
        file += pick([], [0xEF, 0xBB, 0xBF])
        for _ in 0..<pick(0, 0, 1, 3) {
            file += [10] + comments[Int.random(in: comments.indices, using: &random)] + [10]
        }
        let text = ([String(lines[0])] + body + [String(lines[lines.count - 1])])
        file += (text.joined(separator: end) + pick("", end)).utf8
    }
    return file
}

private func failure(_ text: String, _ kind: PEMKind = .certificate) -> String {
    failure(Array(text.utf8), kind)
}

private func failure(_ bytes: [UInt8], _ kind: PEMKind = .certificate) -> String {
    do {
        let file = try PEMFile(bytes)
        _ = kind == .certificate ? try file.authorities() : try file.documents(of: kind)
        return "no error"
    } catch {
        return error.description
    }
}

private func block(_ label: String, _ body: String = "MIIB") -> String {
    "-----BEGIN \(label)-----\n\(body)\n-----END \(label)-----\n"
}

@Suite("PEM files", .oneAtATime)
struct PEMFileTests {
    @Test("line ends, blanks, widths, byte order marks and comments never change the result")
    func harmless() throws {
        var random = RandomSource(seed: 1)
        for _ in 0..<500 {
            let documents = blocks(&random)
            let file = saved(documents, &random)
            #expect(try PEMFile(file).authorities() == documents, "\(String(file: file))")
        }
    }

    /// PEM has no checksum, so other bytes in a block are left to the parser of its content.
    @Test("damage never makes a block vanish in silence")
    func damage() {
        var random = RandomSource(seed: 2)
        var refused = 0
        for _ in 0..<1_500 {
            let documents = blocks(&random)
            var file = saved(documents, &random)
            let place = Int.random(in: file.indices, using: &random)
            let length = [0, 1, 5, 40].randomElement(using: &random) ?? 0
            let noise = (0..<Int.random(in: 0...2, using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
            file.replaceSubrange(place..<min(place + length, file.count), with: noise)
            guard let found = try? PEMFile(file).authorities() else {
                refused += 1
                continue
            }
            let haveTheirLengths = found.allSatisfy { block in
                documents.contains { $0.derBytes.count == block.derBytes.count }
            }
            // A block on one line can be commented out with one character.
            if !haveTheirLengths || noise.contains(UInt8(ascii: "#")) { continue }
            #expect(found.count == documents.count, "\(String(file: file))")
        }
        #expect(refused > 500)
    }

    @Test("a block that is commented out is not trusted")
    func commentedOut() throws {
        let old = block("CERTIFICATE", "MIIA").split(separator: "\n").map { "# \($0)\n" }.joined()
        let found = try PEMFile(Array((old + block("CERTIFICATE")).utf8)).authorities()
        #expect(found.map(\.derBytes) == [[0x30, 0x82, 1]])
    }

    @Test("errors name the cause")
    func causes() {
        let good = block("CERTIFICATE")
        let long = "MII" + String(repeating: "A", count: 61)
        let legacy = "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nMIIB"
        for (found, cause) in [
            (failure(""), "has no block with a certificate"),
            (
                failure(good + "-----BEGIN CERTIFICATE-----\nMIIB\n"),
                "line 4 is damaged: it has no END"
            ),
            (
                failure("-----BEGIN CERTIFICATE-----\nMIIB\n" + good),
                "line 1 is damaged: it has no END"
            ),
            (failure(good + good.dropFirst()), "line 6 is part of a block whose BEGIN"),
            (failure(good + block("CERTIFICATE", long).replacing("-----", with: "—–")), "line 5"),
            (failure(good + block("CERTIFICATE", "MI!B")), "not valid base64"),
            (failure(good.replacing("\n", with: "\\n")), "backslashes"),
            (failure(good.replacing("END CERT", with: "END X509 CERT")), "another label"),
            (failure(good + block("CERTIFICATE REQUEST")), "a certificate signing request"),
            (failure("LS0tLS1CRUdJTiBD\n" + good), "base64 -d"),
            (failure(good + block("PKCS7")), "a block PKCS7"),
            (failure(block("EC PARAMETERS") + block("EC PRIVATE KEY")), "swapped"),
            (failure(good, .privateKey), "a certificate in place of a private key"),
            (failure(block("ENCRYPTED PRIVATE KEY"), .privateKey), "an encrypted private key"),
            (failure(good + block("RSA PRIVATE KEY", legacy), .privateKey), "an encrypted"),
            (failure(block("OPENSSH PRIVATE KEY"), .privateKey), "OpenSSH"),
            (failure([0x30, 0x82, 1, 10, 0x30, 0x82]), "DER"),
            (failure([0x30, 0x82, 10, 0, 2, 1, 3]), "PKCS#12"),
            (failure([0x30, 0x80, 2, 1, 3]), "PKCS#12"),
            (failure([0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2]), "Java keystore"),
            (failure(Array(good.utf8) + [0x30, 0x82, 1, 0]), "line 4 is not UTF-8 text"),
            (failure([0xFF, 0xFE] + good.utf8.flatMap { [$0, 0] }), "UTF-16"),
        ] {
            #expect(found.contains(cause), "\(found) lacks \(cause)")
        }
    }
}
