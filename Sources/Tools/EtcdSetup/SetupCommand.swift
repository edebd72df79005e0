//  The command line of `etcd-swift setup`, which makes and renews the files of a secure cluster.

package import CommandLineParser
import EtcdToolSupport
import EtcdTools
import RuntimeCore

package enum SetupCommand {
    /// - Parameter arguments: the arguments after `setup`.
    /// - Returns: the exit code.
    package static func run(program: String, arguments: [String]) async -> Int32 {
        var tool = ToolProgram(root: ToolCommand(use: program, short: "", subcommands: [entry]))
        tool.describesCommands = true
        return await tool.run(["setup"] + arguments)
    }

    package static let entry: ToolCommand = ToolCommand(
        use: "setup", short: "Set up a cluster with mTLS and authentication.",
        subcommands: [create, install, team, member, renew, list])

    private static let create: ToolCommand = command(
        "init DIR NAME=ADDRESS...",
        "Create the CAs of a new cluster in DIR, a file for each machine, and admin.env. Further "
            + "names of a member follow its address, after commas.",
        example: """
              # Three members. Clients can also reach the first as etcd.example.com
              etcd-swift setup init prod infra0=10.0.0.1,etcd.example.com \\
                infra1=10.0.0.2 infra2=10.0.0.3
            """, count: nil
    ) { try MemberTasks($0).create() }

    private static let install: ToolCommand = command(
        "install FILE [--to DIR]",
        "Install the certificates and settings of this machine, and start its member. A running "
            + "member takes new certificates without a restart.",
        example: """
              # As root, on the machine of infra0
              etcd-swift setup install infra0.tar
            """, count: 1,
        flags: [
            .text(
                "to", "Only write the files to this directory, as for a container.",
                placeholder: "DIR")
        ]
    ) { try await Installation($0).run() }

    private static let team: ToolCommand = command(
        "team DIR NAME [options]",
        "Give a team a user, a role, a certificate and a password, and write DIR/NAME.env. "
            + "Running it again replaces the permissions.",
        example: """
              # The team pay registers its services, and reads the configuration
              etcd-swift setup team prod pay --write /services/pay/ --read /config/
            """, count: 2,
        flags: [
            .text(
                "write", "Permit reading and writing below this path; can be repeated.",
                placeholder: "PATH"),
            .text("read", "Permit reading below this path; can be repeated.", placeholder: "PATH"),
            .boolean("remove", "Lock the team out at once."),
        ]
    ) { try await TeamTask($0).run() }

    private static let member: ToolCommand = command(
        "member DIR NAME=ADDRESS",
        "Create the file for a further member, or for the replacement of one with this name.",
        example: """
              # Add a fourth member
              etcd-swift setup member prod infra3=10.0.0.4

              # After etcdctl member remove, lock that machine out
              etcd-swift setup member prod infra3 --remove
            """, count: 2,
        flags: [
            .boolean("remove", "Forget a member that has left the cluster, and delete its user.")
        ]
    ) { try await MemberTasks($0).change() }

    private static let renew: ToolCommand = command(
        "renew DIR", "Create new certificates for all members, teams and the administrator.",
        example: """
              # Then install the new file on each machine
              etcd-swift setup renew prod
            """, count: 1
    ) { try MemberTasks($0).renew() }

    private static let list: ToolCommand = command(
        "list DIR", "Show who has which certificate, and until when.",
        example: """
              # Find the members that still use an old certificate
              etcd-swift setup list prod
            """, count: 1
    ) { ToolOutput.write(try await CertificateList.text(of: SetupDirectory($0.arguments[0]))) }

    /// - Parameter count: the number of arguments; `nil` if `body` checks them.
    private static func command(
        _ use: String, _ short: String, example: String, count: Int?, flags: [ToolFlag] = [],
        body: @escaping @Sendable (ToolInvocation) async throws -> Void
    ) -> ToolCommand {
        ToolCommand(
            use: use, short: short, long: HelpText.wrapped(short, indent: 0), example: example,
            flags: flags, argumentCount: count, argumentsMax: count ?? .max, showsFlagsInUse: false
        ) { invocation in
            do {
                try await body(invocation)
                return 0
            } catch {
                let lines = ToolError(any: error).message.split(separator: "\n")
                throw ToolError(lines.map { String($0).printable }.joined(separator: "\n"))
            }
        }
    }
}

extension String {
    /// The text as one word of a suggested command.
    var shellWord: String { Bytes(self).shellText }
}
