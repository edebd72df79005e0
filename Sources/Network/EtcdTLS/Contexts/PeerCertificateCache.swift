//  A cache of parsed client certificates. Most clients reconnect, and parsing a certificate costs
//  more than all other checks after a handshake.

package import NIOSSL

/// Parsed certificates by their DER encoding.
package struct PeerCertificateCache {
    private static let entriesMax = 64

    private(set) var known: [[UInt8]: X509Certificate] = [:]

    package init() {}

    package mutating func certificate(_ presented: NIOSSLCertificate) throws(TLSError)
        -> X509Certificate
    {
        let bytes = try X509Certificate.bytes(of: presented)
        if let present = known[bytes] { return present }
        let read = try X509Certificate(der: bytes)
        if known.count >= Self.entriesMax { known = [:] }
        known[bytes] = read
        return read
    }
}
