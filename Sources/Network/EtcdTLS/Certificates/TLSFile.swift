//  Reads certificates, keys and CAs from their files. Errors begin with Go's texts.

import NIOSSL
import PEM
import RuntimeCore
import RuntimePosix
import SwiftASN1

enum TLSFile {
    static func bytes(_ path: String) throws(TLSError) -> [UInt8] {
        // The error for a missing file would show a private key.
        if path.contains("-----BEGIN ") {
            throw TLSError("a TLS setting has the content of a file; give its path instead")
        }
        do {
            return try PosixFileSystem().readToEnd(path)
        } catch {
            throw TLSError("open \(path): \(error.reason.lowercased())")
        }
    }

    /// Returns what `take` makes of a PEM file. If it throws, the error begins with `failure`.
    static func read<Value>(_ path: String, or failure: String, _ take: (PEMFile) throws -> Value)
        throws(TLSError) -> Value
    {
        let content = try bytes(path)
        do {
            return try take(PEMFile(content))
        } catch {
            throw TLSError("\(failure) (\(path)): \(error)")
        }
    }

    /// Returns the certificates of a file, of which there is at least one.
    static func chain(_ path: String) throws(TLSError) -> [NIOSSLCertificate] {
        try read(path, or: "tls: failed to find any PEM data in certificate input") { file in
            try each(file.documents(of: .certificate)) {
                try NIOSSLCertificate(bytes: $0, format: .der)
            }
        }
    }

    static func authorities(_ path: String) throws(TLSError) -> [X509Certificate] {
        try read(path, or: "invalid CA certificates") { file in
            try each(file.authorities()) { try X509Certificate(der: $0) }
        }
    }

    static func key(_ path: String) throws(TLSError) -> (key: NIOSSLPrivateKey, der: [UInt8]) {
        try read(path, or: "tls: failed to find any PEM data in key input") { file in
            var document = try file.documents(of: .privateKey)[0]
            // As in Go, the content decides about the format, whatever the label says.
            for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"] {
                document.discriminator = label
                let text = Array(document.pemString.utf8)
                guard let key = try? NIOSSLPrivateKey(bytes: text, format: .pem) else { continue }
                return (key, document.derBytes)
            }
            throw TLSError("the private key is damaged, or of an unsupported type")
        }
    }

    private static func each<Value>(_ documents: [PEMDocument], _ parse: ([UInt8]) throws -> Value)
        throws(TLSError) -> [Value]
    {
        try documents.enumerated().map { place, document throws(TLSError) in
            do {
                return try parse(document.derBytes)
            } catch {
                let reason = error as? TLSError ?? TLSError("x509: malformed certificate")
                throw TLSError("certificate \(place + 1) in the file is invalid: \(reason)")
            }
        }
    }
}
