//  Takes the password of ETCD_ROOT_PASSWORD out of the environment.

import EtcdAdmissionIO
import EtcdConfig
import EtcdDataDirectory
import Glibc
import RuntimeCore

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
        let password = try source.read()
        if let value = getenv(variable) {
            let text = String(cString: value)
            erased.withLock { $0 = text }
            unsetenv(variable)
            memset(value, 0, strlen(value))
        }
        return password
    }
}
