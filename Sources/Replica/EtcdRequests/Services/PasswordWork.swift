//  Hashes and compares passwords, which is slow by design.

import EtcdAuth
package import EtcdProto
package import EtcdStateMachine
package import RuntimeCore
import Synchronization

/// Runs bcrypt for both APIs on background threads. If too much work waits, the reply is
/// `.failed(.tooManyRequests)`.
package final class PasswordWork: Sendable {
    private let auth: AuthStore
    private let queue: PasswordQueue
    private let verified: VerifiedPasswords

    init(auth: AuthStore, verified: VerifiedPasswords, pool: any BackgroundPool) {
        self.auth = auth
        self.verified = verified
        queue = PasswordQueue(on: pool, limit: Limits.passwordWorkMax)
    }

    /// Compares a password with a bcrypt hash. Reply: `.passwordMatches`.
    package func compare(
        _ password: Bytes, with hash: Bytes, for requester: PasswordRequester,
        address: ReplyAddress
    ) {
        queue.submit(for: requester, address: address) { [self] in
            address.deliver(.passwordMatches(matches(password, hash)))
        }
    }

    /// Compares the password of a v3 Authenticate request with the user's. The reply is
    /// `.passwordMatches`, or an error.
    package func compare(_ login: Login, remoteAddress: String, address: ReplyAddress) {
        // A request that fails without a comparison takes no place in the queue.
        do throws(AuthError) {
            _ = try auth.credentials(of: login.name)
        } catch {
            return address.deliver(.v3(.failure(.auth(error))))
        }
        let requester = PasswordRequester(remoteAddress: remoteAddress, user: login.name)
        queue.submit(for: requester, address: address, retainsRequest: false) { [self] in
            if login.isAbandoned { return }
            do throws(AuthError) {
                let (hash, revision) = try auth.credentials(of: login.name)
                login.note(revision: revision)
                address.deliver(.passwordMatches(matches(login.password, hash)))
            } catch {
                address.deliver(.v3(.failure(.auth(error))))
            }
        }
    }

    /// Whether an earlier comparison of this password with this hash has succeeded. Does not run
    /// bcrypt, so an event loop may call it.
    package func isVerified(_ password: Bytes, _ hash: Bytes) -> Bool {
        verified.contains(password, hash)
    }

    /// Hashes a password for the v2 API. Reply: `.passwordHash`.
    package func hashForV2(
        _ password: String, for requester: PasswordRequester, address: ReplyAddress
    ) {
        queue.submit(for: requester, address: address) {
            let hash = PasswordHash.make(password, cost: PasswordHash.standardCost)
            address.deliver(.passwordHash(hash))
        }
    }

    /// Hashes a password for the v3 API, and calls `next` on the background thread with the hash in
    /// Base64. An error is delivered to `address` instead.
    ///
    /// - Parameter present: the user's current hash. It is reused if it matches this password and
    ///   is strong enough.
    func hash(
        _ password: String, reusing present: Bytes = .empty, for requester: PasswordRequester,
        address: ReplyAddress, then next: @escaping @Sendable (String) -> Void
    ) {
        queue.submit(for: requester, address: address) { [auth] in
            guard let hash = auth.hash(password, reusing: present) else {
                return address.deliver(.v3(.failure(.other(PasswordHash.rejection(password)))))
            }
            next(PasswordHash.base64(hash))
        }
    }

    private func matches(_ password: Bytes, _ hash: Bytes) -> Bool {
        if isVerified(password, hash) { return true }
        guard PasswordHash.matches(password, hash) else { return false }
        verified.insert(password, hash)
        return true
    }
}

/// The credentials of an Authenticate request in progress.
package final class Login: Sendable {
    package let name: String
    /// The password, truncated to the bytes that bcrypt compares, so that a queued request holds
    /// little memory.
    package let password: Bytes
    private let checkedRevision = Atomic<UInt64>(0)
    private let abandoned = Atomic<Bool>(false)

    package init(_ request: AuthenticateRequest) {
        name = request.name
        password = Bytes(Array(request.password.utf8.prefix(PasswordHash.passwordBytesMax)))
    }

    /// Skips the comparison of the password if it has not begun: the client no longer waits.
    package func abandon() { abandoned.store(true, ordering: .sequentiallyConsistent) }

    var isAbandoned: Bool { abandoned.load(ordering: .sequentiallyConsistent) }

    /// The auth revision at which the password was compared.
    var revision: UInt64 { checkedRevision.load(ordering: .sequentiallyConsistent) }

    func note(revision: UInt64) {
        checkedRevision.store(revision, ordering: .sequentiallyConsistent)
    }
}
