//  Hashes and compares passwords, which is slow by design.

import EtcdAuth
package import RuntimeCore

extension RequestHandler {
    /// Compares a password with a bcrypt hash. Reply: `.passwordMatches`.
    package func compare(
        _ password: String, with hash: Bytes, for requester: PasswordRequester,
        address: ReplyAddress
    ) {
        passwords.submit(for: requester, address: address) {
            let matches = PasswordHash.matches(password, hash)
            address.port.deliver([
                AddressedReply(token: address.token, reply: .passwordMatches(matches))
            ])
        }
    }

    /// Hashes a password for the v2 API. Reply: `.passwordHash`.
    package func hashForV2(
        _ password: String, for requester: PasswordRequester, address: ReplyAddress
    ) {
        passwords.submit(for: requester, address: address) {
            let hash = PasswordHash.make(password, cost: PasswordHash.standardCost)
            address.port.deliver([AddressedReply(token: address.token, reply: .passwordHash(hash))])
        }
    }
}
