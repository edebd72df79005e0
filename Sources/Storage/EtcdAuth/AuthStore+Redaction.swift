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
            case .internalRequest(let request)? = try? EntryPayload.decode(data)
        else { return data }
        var redacted: [UInt8] = []
        /// Appends a message. The encoder does not know `ExactText`, but a repeated field wins.
        func append(_ number: Int, _ message: some ProtobufMessage, _ field: Int, name: String) {
            var content: [UInt8] = []
            message.encode(into: &content)
            if ExactText.hasEscape(name) { content.appendField(field, ExactText.bytes(name)) }
            redacted.appendField(number, Bytes(content))
        }
        if let header = request.header { append(100, header, 2, name: header.username) }
        switch request.kind {
        case .authenticate(let login):
            append(1_012, InternalAuthenticateRequest(name: login.name), 1, name: login.name)
        case .authUserAdd(var user):
            replace(&user.password, by: &user.hashedPassword)
            append(1_100, user, 1, name: user.name)
        case .authUserChangePassword(var user):
            replace(&user.password, by: &user.hashedPassword)
            append(1_103, user, 1, name: user.name)
        default: return data
        }
        return Bytes(redacted)
    }

    private func replace(_ password: inout String, by hashed: inout String) {
        if !password.isEmpty, hashed.isEmpty {
            // A rejected password becomes an invalid hash, which is rejected, too.
            hashed =
                PasswordHash.make(ExactText.bytes(password).text, cost: bcryptCost).map(
                    PasswordHash.base64) ?? "-"
        }
        password = ""
    }
}
