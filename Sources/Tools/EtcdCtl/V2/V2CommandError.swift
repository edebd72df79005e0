//  An error that ends a command of etcdctl for the v2 API.

/// Why a command failed.
struct V2CommandError: Error, Sendable {
    static let badArguments: Int32 = 1
    static let badConnection: Int32 = 2
    static let serverError: Int32 = 4
    static let notHealthy: Int32 = 5

    /// The lines for standard error, with a line break at the end.
    let text: String
    let exitCode: Int32

    init(text: String, exitCode: Int32) {
        self.text = text
        self.exitCode = exitCode
    }

    /// Returns an error with the prefix `Error:`, as most commands for keys print it.
    static func failure(_ message: String, exitCode: Int32) -> V2CommandError {
        V2CommandError(text: "Error:  \(message)\n", exitCode: exitCode)
    }

    /// Returns an error without a prefix, as the commands for members, users and roles print it.
    static func plain(_ message: String) -> V2CommandError {
        V2CommandError(text: message + "\n", exitCode: 1)
    }
}
