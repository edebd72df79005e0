//  The entry point: runs a subcommand or the daemon, and exits with its exit code.

import EtcdConfig
import EtcdProgram
import Glibc
import RuntimePosix

@main
struct Main {
    /// Runs the program, and never returns. It is not `async`, because the Swift runtime would then
    /// end the main thread, and `/proc` would show a defunct process.
    static func main() {
        // Fills closed standard streams. Otherwise a file could get their number, and their output.
        for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) < 0 {
            _ = open("/dev/null", O_RDWR)
        }
        CrashReport.install(version: ProgramVersion.own)
        // Dispatch requests a high priority for the thread that waits for signals. Services may not
        // have it, which it would log to the journal at every start.
        setenv("LIBDISPATCH_LOG", "NO", 0)
        if let problem = ThreadCheck.problem(starting: 4) {
            FileDescriptors.write("etcd-swift: \(problem)\n", to: STDERR_FILENO)
            exit(1)
        }
        NameService.configure()
        Task.detached {
            let arguments = Array(CommandLine.arguments.dropFirst())
            guard let program = CommandLine.arguments.first else {
                // Otherwise any tool would start a member with the default settings.
                FileDescriptors.write(
                    "etcd-swift: started without a program name\n", to: STDERR_FILENO)
                exit(1)
            }
            exit(await Program.run(program: program, arguments: arguments))
        }
        while true { pause() }
    }
}
