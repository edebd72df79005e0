//  Removes passwords and tokens from Raft entries, before these leave the cluster.

import EtcdProto
import Protobuf
package import RuntimeCore

extension AuthStore {
    /// The first bytes of puts, deletions and transactions, which need not be decoded.
    private static let keyRequestTags: [UInt8] = [0x22, 0x2A, 0x32]

    /// Returns the data of a normal Raft entry without its plain password or token. The result has
    /// the same effect on the database, apart from the salt of a hash.
    /// May run bcrypt; never call it on an event loop.
    package func withoutCredentials(_ data: Bytes) -> Bytes {
        guard !data.isEmpty, !Self.keyRequestTags.contains(data[0]),
            case .internalRequest(var request)? = try? EntryPayload.decode(data)
        else { return data }
        switch request.kind {
        case .authenticate(let login):
            request.kind = .authenticate(InternalAuthenticateRequest(name: login.name))
        case .authUserAdd(var user):
            replace(&user.password, by: &user.hashedPassword)
            request.kind = .authUserAdd(user)
        case .authUserChangePassword(var user):
            replace(&user.password, by: &user.hashedPassword)
            request.kind = .authUserChangePassword(user)
        default: return data
        }
        var redacted: [UInt8] = []
        request.encode(into: &redacted)
        return Bytes(redacted)
    }

    private func replace(_ password: inout String, by hashed: inout String) {
        if !password.isEmpty, hashed.isEmpty {
            // A rejected password becomes an invalid hash, which is rejected, too.
            hashed = PasswordHash.make(password, cost: bcryptCost).map(PasswordHash.base64) ?? "-"
        }
        password = ""
    }
}
