//  An error that ends a command, with a message and an exit code.

package import EtcdNet
package import RuntimeCore
import RuntimePosix

/// Exit codes of etcd's command line tools.
package enum ToolExit {
    package static let failure: Int32 = 1
    package static let badConnection: Int32 = 2
    /// The standard input of `txn` or `watch` is invalid.
    package static let badInput: Int32 = 3
    /// The database is locked. etcd's tools panic in this case, and Go then exits with 2.
    package static let locked: Int32 = 2
    package static let badFeature: Int32 = 4
    package static let interrupted: Int32 = 5
    package static let badArguments: Int32 = 128
}

/// Why a command failed. The message has no `Error:` prefix.
package struct ToolError: Error, Sendable, Equatable {
    /// The advice in errors about files that a running member has locked.
    package static let stopAdvice =
        "stop the member that uses it first"
        + (Platform.current.toolAdvice.map { "; \($0)" } ?? "")

    package let message: String
    package let exitCode: Int32

    package init(_ message: String, exitCode: Int32 = ToolExit.failure) {
        self.message = message
        self.exitCode = exitCode
    }

    package init(_ error: FileError) {
        switch error.kind {
        case .locked:
            self.init("\(error.path) is in use by another process: \(Self.stopAdvice)")
        default:
            self.init("\(error.operation) \(error.path): \(ToolError.lowered(error.reason))")
        }
    }

    /// Returns the text of a system error with a lower-case first letter, as Go writes it.
    package static func lowered(_ reason: String) -> String {
        reason.prefix(1).lowercased() + reason.dropFirst()
    }
}

extension GRPCStatus {
    /// Whether the user lacks a permission or is not authenticated.
    package var isDenied: Bool {
        [.permissionDenied, .unauthenticated].contains(code)
            || ["user name is empty", "auth store is old", "auth: permission denied"].contains(
                where: message.contains)
    }
}
