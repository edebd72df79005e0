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
        subcommands: [create, install, team, member, settings, renew, list])

    private static let membersMax: Int = 100

    private static let create: ToolCommand = command(
        "init DIR NAME=ADDRESS...",
        "Create the CAs of a new cluster in DIR, a file for each machine, and admin.env. Further "
            + "names of a member follow its address, after commas.",
        example: """
              # Three members. Clients can also reach the first as etcd.example.com
              etcd-swift setup init prod infra0=10.0.0.1,etcd.example.com \\
                infra1=10.0.0.2 infra2=10.0.0.3
            """, count: nil
    ) { invocation in
        let arguments = invocation.arguments
        guard (2...membersMax + 1).contains(arguments.count), !arguments[0].contains("=") else {
            throw ToolError(
                "give a new directory and 1 to \(membersMax) members, as in: setup init prod "
                    + "infra0=10.0.0.1 infra1=10.0.0.2 infra2=10.0.0.3")
        }
        let places = try arguments.dropFirst().map(MemberPlace.init)
        try MemberPlace.checkDistinct(places)
        let directory = try SetupDirectory.create(
            arguments[0], members: places, in: Surroundings(program: invocation.program))
        ToolOutput.write(
            "created \(directory.shown), with the keys of the CAs; keep it secret, and back it up\n"
        )
        MachineFiles(directory: directory).writeSteps()
        ToolOutput.write("to use etcdctl as root: . \("\(directory.path)/admin.env".shellWord)\n")
    }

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
    ) { invocation in
        let permissions = try TeamTask.permissions(
            read: invocation.values("read"), write: invocation.values("write"))
        guard invocation.isOn("remove") == permissions.isEmpty else {
            throw ToolError(
                "give either all permissions of the team, with --read and --write, or --remove")
        }
        let task = try await TeamTask(invocation.arguments[1], in: directory(of: invocation))
        try await permissions.isEmpty ? task.remove() : task.grant(permissions)
    }

    private static let member: ToolCommand = command(
        "member DIR NAME=ADDRESS",
        "Create the file for a further member, or for the replacement of one with this name, "
            + "whose old certificates it revokes.",
        example: """
              # Add a fourth member
              etcd-swift setup member prod infra3=10.0.0.4

              # After etcdctl member remove, lock that machine out
              etcd-swift setup member prod infra3 --remove
            """, count: 2,
        flags: [
            .boolean("remove", "Forget a member that has left the cluster, and delete its user.")
        ]
    ) { invocation in
        let given = invocation.arguments[1]
        let place = invocation.isOn("remove") ? nil : try MemberPlace(given)
        let tasks = try await MemberTasks(directory(of: invocation))
        guard let place else { return try await tasks.remove(String(given.prefix { $0 != "=" })) }
        try await tasks.add(place)
    }

    private static let settings: ToolCommand = command(
        "settings DIR",
        "Check DIR/cluster.conf, and put its settings into new files for all machines.",
        example: """
              # After you have edited prod/cluster.conf
              etcd-swift setup settings prod
            """, count: 1
    ) { invocation in
        let directory = try await directory(of: invocation)
        let machines = MachineFiles(directory: directory)
        try machines.make(await directory.checkedReadings())
        ToolOutput.write("the new files have the settings of \(directory.settingsPath)\n")
        machines.writeSteps()
    }

    private static let renew: ToolCommand = command(
        "renew DIR [NAME] [--lost]",
        "Create new certificates for all, or only for admin, a team or a member. The old ones work "
            + "until they expire, and passwords stay.",
        example: """
              # Then install the new file on each machine
              etcd-swift setup renew prod

              # The password or the key of the team pay has leaked
              etcd-swift setup renew prod pay --lost
            """, count: nil,
        flags: [
            .boolean(
                "lost",
                "Revoke the old certificates of NAME, and replace a team's password. NAME may also "
                    + "be the file of a certificate."),
            .boolean("force", "Go on with an old copy of the directory, whose newest one is lost."),
        ]
    ) { invocation in
        let (arguments, isLost) = (invocation.arguments, invocation.isOn("lost"))
        guard arguments.count == 2 || arguments.count == 1 && !isLost else {
            throw ToolError(
                "give a directory, and for --lost one name, as in: setup renew prod admin --lost")
        }
        let task = RenewalTask(directory: try await directory(of: invocation))
        try await arguments.count == 1 ? task.renewAll() : task.renew(arguments[1], isLost: isLost)
    }

    private static let list: ToolCommand = command(
        "list DIR", "Show who has which certificate, and until when.",
        example: """
              # Find the members that still use an old certificate
              etcd-swift setup list prod
            """, count: 1
    ) { invocation in
        let directory = try await directory(of: invocation)
        ToolOutput.write(await CertificateList.text(of: directory))
        let (machines, readings) = (MachineFiles(directory: directory), await directory.readings())
        machines.compareSettings(readings)
        machines.compareRevocations(readings)
        machines.warnOfFirstEnd()
    }

    private static func directory(of invocation: ToolInvocation) async throws -> SetupDirectory {
        let isUrgent = ["lost", "remove"].contains(where: invocation.isGiven)
        let isList = invocation.words.last == "list"
        let directory = try SetupDirectory(
            invocation.arguments[0], in: Surroundings(program: invocation.program),
            needsSettings: !isUrgent && !isList && invocation.words.last != "team")
        if isList { return directory }
        try await directory.checkCopy(
            adopts: invocation.isGiven("force") && invocation.isOn("force"))
        return directory
    }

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
