//  Reads the password of ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE.

import EtcdAuth
import EtcdConfig
import EtcdDataDirectory
import Glibc
import RuntimeCore
import RuntimePosix

/// The password that root gets when a member enables authentication.
enum RootPassword {
    private static let variable = RootPasswordSource.variable
    /// The value that `take` has erased from the environment.
    private static let erased = Locked<String?>(nil)

    /// The environment entries that the program needs if it restarts in this process.
    static var entriesForRestart: [String] {
        erased.withLock { $0.map { ["\(variable)=\($0)"] } ?? [] }
    }

    /// Returns the password, and erases it from the environment, which `/proc` shows. Call it
    /// before other threads read the environment.
    static func take(_ source: RootPasswordSource?) throws(BootstrapError) -> String? {
        guard let source else { return nil }
        let password = try read(source)
        if let value = getenv(variable) {
            let text = String(cString: value)
            erased.withLock { $0 = text }
            unsetenv(variable)
            memset(value, 0, strlen(value))
        }
        return password
    }

    /// Returns the password, or throws if it cannot be used exactly as given.
    static func read(_ source: RootPasswordSource) throws(BootstrapError) -> String {
        var place = variable
        do {
            let password: String
            switch source {
            case .text(let text): password = try PasswordText.read(value: text)
            case .file(let path):
                place = RootPasswordSource.fileVariable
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
