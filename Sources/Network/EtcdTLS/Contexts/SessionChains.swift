//  Remembers the chains of clients, which a resumed session does not contain.

import RuntimeCore

/// The chains behind the sessions of one server context. Usable from any thread.
package final class SessionChains: Sendable {
    private static let entriesMax = 4_096

    /// By the encoded leaf, the serial numbers of the certificates that were last sent with it.
    private let others = Locked<[[UInt8]: [[UInt8]]]>([:])

    /// Adds a verified chain. Returns false if there are so many that the sessions must end.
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
