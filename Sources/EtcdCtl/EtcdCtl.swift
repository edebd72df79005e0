//  The client program: the commands, flags, output and exit codes of etcdctl.

import EtcdCommandLine
import Glibc

/// With `ETCDCTL_API=2`, the commands of the v2 API.
package enum EtcdCtl {
    /// Runs one command.
    ///
    /// - Parameter arguments: the last arguments of this process.
    /// - Returns: the exit code.
    package static func run(arguments: [String]) async -> Int32 {
        ChildProcess.prepare()
        let arguments = ArgumentText.ofProcess(last: arguments.count)
        let version = getenv("ETCDCTL_API").map { String(cString: $0) } ?? ""
        unsetenv("ETCDCTL_API")
        switch version {
        case "", "3": return await V3Program.run(arguments)
        case "2": return await V2Program.run(arguments)
        default:
            ToolOutput.writeError("unsupported API version \(version)\n")
            return ToolExit.failure
        }
    }
}
