//  Remembers the certificate chains of clients, because a resumed TLS session contains only the
//  leaf certificate.

import RuntimeCore

/// The certificate chains of the TLS sessions of one server context. Usable from any thread.
package final class SessionChains: Sendable {
    private static let entriesMax = 4_096

    /// For each leaf certificate in DER, the serial numbers of the other certificates that a client
    /// last sent with it.
    private let others = Locked<[[UInt8]: [[UInt8]]]>([:])

    /// Adds a verified chain. Returns false if the table is full; the caller must then end all TLS
    /// sessions and start a new table.
    func add(_ chain: [X509Certificate]) -> Bool {
        guard let leaf = chain.first else { return true }
        return others.withLock { others in
            others[leaf.der] = chain.count > 1 ? chain.dropFirst().map(\.serial) : nil
            return others.count < Self.entriesMax
        }
    }

    /// The serial numbers of the whole chain.
    package func serials(of leaf: X509Certificate) -> [[UInt8]] {
        [leaf.serial] + others.withLock { $0[leaf.der] ?? [] }
    }
}
