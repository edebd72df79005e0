//  The table of the program's commands, from which `--help`, the manual page and completions are
//  generated. `Subcommand` and `ConfigLoader` run them.

/// The descriptions and flags of all commands of `etcd-swift`.
package enum ProgramCommand {
    /// The shells for which `completion` has a script.
    static let shells = ["bash", "zsh", "fish"]

    /// Without a subcommand, the program starts a member.
    static let root = ToolCommand(
        use: "etcd-swift [flags]", short: "Start a member.", flags: ToolFlag.ofMember,
        subcommands: commands)

    /// The settings of a member are `inheritedFlags` of the commands that accept them, so that help
    /// texts do not repeat them.
    private static let commands: [ToolCommand] = [
        ToolCommand(
            use: "config", short: "Check or show a configuration.",
            subcommands: [
                ToolCommand(
                    use: "check [flags]",
                    short:
                        "Check a configuration without starting a member, and suggest a correction "
                        + "for each error.",
                    inheritedFlags: ToolFlag.ofMember),
                ToolCommand(
                    use: "print [flags]",
                    short:
                        "Print the effective configuration as a KEY=VALUE file, with the source of "
                        + "each setting.",
                    inheritedFlags: ToolFlag.ofMember),
            ]),
        ToolCommand(
            use: "healthcheck [--endpoints URLS] [flags]",
            short: "Check the health of members. The exit code is 0 if all are healthy, and 1 "
                + "otherwise. Without --endpoints, check the local member.",
            flags: healthcheckOptions, inheritedFlags: ToolFlag.ofMember),
        ToolCommand(
            use: "diagnose [--endpoints URLS | --data-dir DIR] [options]",
            short: "Find problems in a cluster or a data directory, and print the evidence and the "
                + "next command for each. The exit code is 1 if there is a problem.",
            flags: diagnoseOptions + clientOptions),
        ToolCommand(
            use: "snapshot", short: "Save, list, inspect and restore backups.",
            subcommands: [
                ToolCommand(
                    use: "save FILE [options]",
                    short: "Save a backup of a running member's database to a file.",
                    flags: clientOptions),
                ToolCommand(
                    use: "status FILE",
                    short: "Show the hash, revision, number of keys and size of a backup file."),
                ToolCommand(
                    use: "list [URL] [options]",
                    short: "List the backups in a directory or an S3-compatible store.",
                    flags: [
                        .boolean("check", "Verify every backup, and replay the archive.")
                    ] + keyOptions + memberStoreOptions),
                ToolCommand(
                    use: "remove [URL] --line ID [options]",
                    short: "Delete the backups of a backup line that is no longer in use. A backup "
                        + "line is the backups of one cluster, until it is restored or "
                        + "copied.",
                    flags: [
                        .text(
                            "line", "ID of the backup line, as snapshot list shows it.",
                            placeholder: "ID"),
                        .text("keep", "Number of the newest backups to keep.", placeholder: "N"),
                        .boolean("yes", "Delete without asking."),
                    ] + memberStoreOptions),
                ToolCommand(
                    use: "dismiss [URL] [options]",
                    short: "End the report that a cluster lacks the data of earlier backups. No "
                        + "backup is deleted.",
                    flags: memberStoreOptions),
                ToolCommand(
                    use: "restore [FILE|URL] [options]",
                    short: "Create a data directory from a backup. The restored cluster lacks all "
                        + "writes made after the backup. With a URL or --move-aside, the "
                        + "configuration of this machine's member provides the defaults.",
                    flags: restoreOptions + storeOptions),
            ]),
        ToolCommand(
            use: "check [options]",
            short:
                "Check the WAL, snapshots and database of a stopped member for corruption. Nothing "
                + "is changed.",
            flags: checkOptions),
        ToolCommand(
            use: "recover --data-dir DIR",
            short:
                "Recover a cluster that has lost its quorum, by making one stopped member its only "
                + "member. Writes that this member has not received are lost.",
            flags: [
                dataDirectory, walDirectory,
                .text(
                    "initial-advertise-peer-urls",
                    "New peer URLs of the member; its current ones by default.", placeholder: "URLS"
                ),
            ] + recoverOptions),
        ToolCommand(
            use: "defrag --data-dir DIR",
            short: "Defragment the database of a stopped member, to free disk space.",
            flags: [dataDirectory]),
        ToolCommand(
            use: "hashkv FILE",
            short: "Print the hash of the keys and their history in a database file.",
            flags: [
                .text("rev", "Hash up to this revision; the latest by default.", placeholder: "N")
            ]),
        ToolCommand(
            use: "migrate --data-dir DIR --target-version X.Y",
            short:
                "Change the storage schema of a stopped member's database to that of another etcd "
                + "release. A migration from etcd to etcd-swift does not need this.",
            flags: [
                dataDirectory,
                .text("target-version", "The etcd release, at least 3.5.", placeholder: "X.Y"),
                .boolean("force", "Set the schema version even if the checks fail."),
            ]),
        ToolCommand(
            use: "version",
            short:
                "Show the version of this program, and the compatible etcd release.",
            flags: [.boolean("verbose", "Also list the statically linked libraries.")]),
        ToolCommand(
            use: "help [COMMAND]",
            short: "Show this help, or the help of a command."),
        ToolCommand(
            use: "ctl COMMAND [options]",
            short: "Run an etcdctl command, such as put or get. ctl --help lists the commands. Set "
                + "ETCDCTL_API=2 for the v2 API."),
        ToolCommand(
            use: "discovery", short: "Prepare the discovery of a new cluster.",
            subcommands: [
                ToolCommand(
                    use: "new --size N [options]",
                    short:
                        "Create a discovery token on a running cluster, for the bootstrap of a new "
                        + "cluster with N members.",
                    flags: discoveryOptions)
            ]),
        ToolCommand(
            use: "gateway", short: "Run the TCP gateway.",
            subcommands: [
                ToolCommand(
                    use: "start [options]",
                    short: "Forward TCP connections of clients to the members of a cluster.",
                    flags: gatewayOptions)
            ]),
        ToolCommand(
            use: "grpc-proxy", short: "Run the gRPC proxy.",
            subcommands: [
                ToolCommand(
                    use: "start [options]",
                    short: "Run a proxy for the v3 API. It shares watches and keep-alives among "
                        + "clients, caches serializable reads, and can add a prefix to all "
                        + "keys.",
                    flags: grpcProxyOptions)
            ]),
        ToolCommand(
            use: "helm-hook STATEFULSET [options]",
            short:
                "Check and prepare a change of a Helm release, and refuse it if it would lose the "
                + "quorum or data. The Helm chart runs this command itself.",
            flags: [
                .text(
                    "peer-secret",
                    "Create this Secret with a peer certificate if it does not exist.",
                    placeholder: "NAME"),
                .text(
                    "service-account",
                    "Directory with the token and the CA certificate for the Kubernetes API "
                        + "server.",
                    placeholder: "DIR"),
            ]),
        ToolCommand(
            use: "completion bash|zsh|fish",
            short: "Print the completion script for a shell.", choices: shells),
        ToolCommand(
            use: "man",
            short: "Print the manual page."),
    ]

    /// All commands that can be run. A group such as `snapshot` is replaced by its subcommands.
    static let subcommands = leaves(of: ToolPath(root: root))

    /// Every way to call the program, in the order of `--help`.
    static let all: [ToolPath] = {
        func form(_ flags: String, _ help: String) -> ToolPath {
            ToolPath(root: ToolCommand(use: "etcd-swift \(flags)", short: help))
        }
        let withFile = form(
            "--config-file PATH",
            "Start a member with a configuration file. Flags and variables override a KEY=VALUE "
                + "file, but are ignored with a YAML file.")
        return [ToolPath(root: root), withFile] + subcommands + [
            form("--version", "The same as version."), form("-h | --help", "Show this help."),
        ]
    }()

    /// The names of the commands and groups below the root.
    package static var firstWords: [String] { commands.map(\.name) }

    /// Returns a command such as `config check`, which must exist.
    static func named(_ words: String) -> ToolPath {
        guard let found = subcommands.first(where: { $0.text == "etcd-swift \(words)" }) else {
            preconditionFailure("no command \(words)")
        }
        return found
    }

    /// Extracts the flags of a command from `arguments`, in the syntax of Go's flag package.
    ///
    /// - Parameter set: called with the name and the value of each flag, in their order. Only
    ///   boolean values have been checked.
    /// - Returns: all other words, including unknown flags.
    package static func takeFlags(
        of command: String, from arguments: [String],
        set: (String, String) throws(ValueError) -> Void
    ) throws(ValueError) -> [String] {
        var others: [String] = []
        var parser = FlagParser(arguments, flags: named(command).command.flags, dialect: .go)
        while let token = parser.next() {
            switch token {
            case .flag(let flag, let value):
                if flag.kind == .boolean, let value { try flag.check(value, dialect: .go) }
                try set(flag.name, value ?? "true")
            case .invalid(.missingValue(let name), _, _):
                throw ValueError("--\(name) needs a value")
            case .argument(let word), .invalid(_, let word, _): others.append(word)
            case .separator: others.append("--")
            }
        }
        return others
    }

    private static func leaves(of path: ToolPath) -> [ToolPath] {
        guard !path.command.subcommands.isEmpty else { return [path] }
        return path.command.subcommands.flatMap { command in
            var below = path
            below.enter(command)
            return leaves(of: below)
        }
    }
}
