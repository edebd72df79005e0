//  A cache of verified passwords, because each bcrypt comparison takes up to about 0.1 s. The v2
//  API sends a password with every request, and many v3 clients of one user may authenticate at the
//  same time.

import Crypto
package import RuntimeCore

/// A set of pairs of a password and a hash that are known to match. It stores only a digest of each
/// pair, salted for this process. A changed password has a new hash, so its old digest no longer
/// matches. Failed attempts are not stored.
package final class VerifiedPasswords: Sendable {
    private struct Content {
        var digests: Set<SHA256.Digest> = []
        /// The digests in the order of their insertion. When the cache is full, the oldest is
        /// replaced.
        var order: [SHA256.Digest] = []
        var oldest = 0
    }

    private let salt = SymmetricKey(size: .bits256)
    private let content = ReadWriteLocked(Content())

    package init() {}

    package func contains(_ password: Bytes, _ hash: Bytes) -> Bool {
        let digest = digest(password, hash)
        return content.read { $0.digests.contains(digest) }
    }

    package func insert(_ password: Bytes, _ hash: Bytes) {
        let digest = digest(password, hash)
        content.write { content in
            guard content.digests.insert(digest).inserted else { return }
            if content.order.count < Limits.verifiedPasswordsMax {
                content.order.append(digest)
                return
            }
            content.digests.remove(content.order[content.oldest])
            content.order[content.oldest] = digest
            content.oldest = (content.oldest + 1) % Limits.verifiedPasswordsMax
        }
    }

    private func digest(_ password: Bytes, _ hash: Bytes) -> SHA256.Digest {
        var hasher = SHA256()
        salt.withUnsafeBytes { hasher.update(bufferPointer: $0) }
        // Hashes contain no zero byte, so this separator is unambiguous.
        hasher.update(data: hash.array)
        hasher.update(data: [0])
        hasher.update(data: password.array)
        return hasher.finalize()
    }
}
