//  Reads the password of ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE.

import EtcdAuth
package import EtcdConfig
package import EtcdDataDirectory
import RuntimeCore
import RuntimePosix

extension RootPasswordSource {
    /// Returns the password, or throws if it cannot be used exactly as given. May block.
    package func read() throws(BootstrapError) -> String {
        var place = Self.variable
        do {
            let password: String
            switch self {
            case .text(let text): password = try PasswordText.read(value: text)
            case .file(let path):
                place = Self.fileVariable
                if path.isEmpty { throw BootstrapError(description: "the path is empty") }
                let content = try PosixFileSystem().readToEnd(path)
                place += " (\(path))"
                password = try PasswordText.read(file: content)
            }
            if password.isEmpty { throw BootstrapError(description: "it is empty") }
            // A variable often gets a line break by mistake, and no prompt could take that.
            if password.utf8.contains(where: "\r\n".utf8.contains) {
                throw BootstrapError(description: "it contains a line break")
            }
            let limit = PasswordHash.passwordBytesMax
            if password.utf8.count > limit {
                throw BootstrapError(
                    description: "it is longer than the \(limit) bytes that bcrypt takes")
            }
            return password
        } catch {
            throw BootstrapError("cannot use the password in \(place)", cause: error)
        }
    }
}
