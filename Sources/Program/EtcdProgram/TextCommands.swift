//  The commands that only print a text: `version`, `help`, `completion` and `man`.

import CProcess
import CommandLineParser
import EtcdConfig
import EtcdCtl
import EtcdLogging
import Glibc
import RuntimePosix

enum TextCommands {
    /// The shells for which `completion` has a script.
    private static let shells = ["bash", "zsh", "fish"]

    private static let versionEntry = ToolCommand(
        use: "version",
        short: "Show the version of this program, and the compatible etcd release.",
        example: """
              # Show the version
              etcd-swift version
            """,
        flags: [.boolean("verbose", "Also list the statically linked libraries.")])

    static let version = command(versionEntry) { words in
        guard words == ["--verbose"] else { return print(ProgramVersion.text, "version", words) }
        let libraries = String(cString: process_linked_libraries())
        let missing = "Only builds by scripts/build.sh list their libraries.\n"
        return print(ProgramVersion.text + (libraries.isEmpty ? missing : libraries))
    }

    private static let helpEntry = ToolCommand(
        use: "help [COMMAND]",
        short: "Show this help, or the help of a command.",
        example: """
              # Show the options and examples of one command
              etcd-swift help snapshot restore
            """)

    static let help = Program.Command(entry: helpEntry, isTool: false) { program, words in
        guard let topic = words.first, !topic.hasPrefix("-") else { return print(Program.help) }
        let client = Program.client
        // The client has its own command `help`.
        if CommandLineAdvice.clientCommands.contains(topic) {
            return await client.run(arguments: ["help"] + words, calledAs: "\(program) ctl")
        }
        if topic == "ctl" { return await client.run(arguments: [], calledAs: "\(program) ctl") }
        if topic == "etcdctl" { return await client.run(arguments: []) }
        guard let command = Program.command(named: topic) else {
            return reject("there is no command \"\(topic)\"\nSee 'etcd-swift --help'.")
        }
        guard command.isTool else { return print(Program.help) }
        return await command.run(program, words.dropFirst() + ["--help"])
    }

    private static let completionEntry = ToolCommand(
        use: "completion bash|zsh|fish",
        short: "Print the completion script for a shell.",
        example: """
              # Install the completion for bash
              etcd-swift completion bash > /etc/bash_completion.d/etcd-swift
            """,
        choices: shells)

    static let completion = command(completionEntry) { words in
        if words.count == 1, shells.contains(words[0]) {
            return print(ToolCompletion.script(words[0], for: Program.root.name))
        }
        let given =
            words.isEmpty
            ? "missing shell" : "no completion for \"\(words.joined(separator: " "))\""
        return reject("\(given): completion takes one of \(shells.joined(separator: ", "))")
    }

    private static let manEntry = ToolCommand(
        use: "man",
        short: "Print the manual page.",
        example: """
              # Read the manual page
              etcd-swift man | man -l -
            """)

    static let man = command(manEntry) { print(ManualPage.roff, "man", $0) }

    /// Writes to standard output, and returns `exitCode`, even if the reader has gone.
    static func print(_ text: String, exitCode: Int32 = 0) -> Int32 {
        signal(SIGPIPE, SIG_IGN)
        FileDescriptors.write(text, to: STDOUT_FILENO)
        return exitCode
    }

    /// Reports an invalid command line, and returns the exit code 2.
    static func reject(_ problem: String) -> Int32 {
        QueuedLog.reportFailure(problem + "\n")
        return 2
    }

    /// Prints the text of a command that takes no arguments, unless `words` has some.
    private static func print(_ text: String, _ command: String, _ words: [String]) -> Int32 {
        words.first.map { reject("\(command) takes no \"\($0)\"") } ?? print(text)
    }

    /// Returns a command that runs `body`, unless its arguments ask for help.
    private static func command(
        _ entry: ToolCommand, body: @escaping @Sendable ([String]) -> Int32
    ) -> Program.Command {
        Program.Command(entry: entry, isTool: false) { _, words in
            MemberArguments(words).wantsHelp ? print(HelpText.of(entry)) : body(words)
        }
    }
}
