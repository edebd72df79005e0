//  Checks that a private key belongs to a certificate, before a TLS context is made of them.
//  SwiftNIO SSL reports no cause, and before 2.38 it leaks each context that it fails to create.

import CNIOBoringSSL
import NIOSSL

enum KeyMatch {
    private enum Verdict { case matching, otherKey, unusableCertificate }

    /// Throws unless TLS can use the first certificate of `chain` with the key.
    ///
    /// - Parameters:
    ///   - key: the private key in DER.
    ///   - files: names the files in the error.
    static func check(_ chain: [NIOSSLCertificate], key: [UInt8], files: String) throws(TLSError) {
        switch verdict(chain[0], key) {
        case .matching: return
        case .otherKey:
            let order = chain.firstIndex { verdict($0, key) == .matching }.map {
                ": the chain is in the wrong order; move certificate \($0 + 1), which belongs to "
                    + "the key, to the top of the file"
            }
            throw TLSError("tls: private key does not match public key (\(files))\(order ?? "")")
        case .unusableCertificate:
            var cause = "TLS needs a key of the type RSA, Ed25519, P-256, P-384 or P-521"
            do throws(TLSError) { _ = try X509Certificate(chain[0]) } catch { cause = "\(error)" }
            throw TLSError("tls: unusable certificate (\(files)): \(cause)")
        }
    }

    /// Takes the steps of SwiftNIO SSL, on a context that is freed.
    private static func verdict(_ certificate: NIOSSLCertificate, _ key: [UInt8]) -> Verdict {
        let context = SSL_CTX_new(TLS_method())
        let parsed = key.withUnsafeBufferPointer { bytes in
            var next = bytes.baseAddress
            return d2i_AutoPrivateKey(nil, &next, bytes.count)
        }
        defer {
            EVP_PKEY_free(parsed)
            SSL_CTX_free(context)
            // The next TLS handshake of this thread would find the errors.
            ERR_clear_error()
        }
        guard let der = try? certificate.toDERBytes(),
            SSL_CTX_use_certificate_ASN1(context, der.count, der) == 1
        else { return .unusableCertificate }
        return SSL_CTX_use_PrivateKey(context, parsed) == 1 ? .matching : .otherKey
    }
}
