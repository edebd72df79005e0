//  `import`: writes the keys of a directory or a file. etcdctl does not have it.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum ImportCommand {
    static let command = ToolCommand(
        use: "import [options] <directory|file>",
        short: "Import keys from a directory, an export, or a dump of etcd in JSON.",
        example: """
              # Make the keys below a prefix equal to the files. This shows the diff, and asks.
              etcd-swift ctl import pay --prefix /prod/pay/ --prune

              # Import a file without a confirmation. Without --prune, no key is deleted.
              etcd-swift ctl import shop.json --yes
            """,
        group: V3Program.keys,
        flags: KeySource.flags + Restoration.flags + [
            .boolean("prune", "Delete the keys below the prefix that the source lacks"),
            .boolean("force", "Also make changes that look like mistakes, such as broken JSON"),
            .text(
                "resume",
                "Resume an interrupted import from the file that it saved, and keep newer changes"),
        ],
        argumentsMax: 1,
        body: { invocation in
            let importation =
                invocation.isGiven("resume")
                ? try await resumption(invocation) : try await importation(invocation)
            try await importation.run()
            return 0
        })

    private static func importation(_ invocation: ToolInvocation) async throws(ToolError)
        -> Importation
    {
        guard let name = invocation.arguments.first else {
            throw ToolError("name a directory or a file, or - for standard input")
        }
        if name == "-", !invocation.isOn("yes"), !invocation.isOn("dry-run") {
            throw .arguments("a file on standard input needs --yes or --dry-run")
        }
        let prunes = invocation.isOn("prune")
        if prunes, invocation.text("prefix").allSatisfy({ $0 == "/" }) {
            throw .arguments(
                "--prune needs a --prefix that is more than /, because it deletes the other keys "
                    + "below it")
        }
        let source = try KeySource(invocation, isWhole: prunes)
        let hasKeys = source.keys.pairs.values.contains {
            !prunes || $0.lease == 0 && !(source.isV2 && $0.key.namesV2Directory)
        }
        guard hasKeys else {
            throw ToolError("\(name) has no keys" + (prunes ? " without a lease" : ""))
        }
        let comparison = try await Comparison(source, deletes: prunes, invocation)
        if let prefix = source.prefix, prefix.text.contains("//"), comparison.present.pairs.isEmpty
        {
            throw .arguments(
                "the new prefix \(prefix.shellText) has //, as when a variable is not set. If that "
                    + "is intended, put a first key below it.")
        }
        let plan = comparison.plan
        let doubts = try comparison.doubts(about: plan.changes, from: source)
        guard doubts.isEmpty || invocation.isOn("force") else {
            throw ToolError(
                "these changes look like mistakes", doubts,
                ending: "Nothing was changed. If they are intended, add --force.")
        }
        return Importation(
            keys: comparison.keys, wanted: comparison.wanted, present: comparison.present,
            plan: plan, prefix: source.prefix, git: source.git,
            checksum: source.checksum,
            notes: comparison.notes,
            invocation: invocation)
    }

    /// Prepares `import --resume`. The saved file has the changes. If the command names the source,
    /// too, that must be unchanged.
    private static func resumption(_ invocation: ToolInvocation) async throws(ToolError)
        -> Importation
    {
        let path = invocation.text("resume")
        let (file, attempt) = try KeyFile.attempt(at: path)
        guard attempt.replaced != nil else {
            throw .arguments("an undo has saved \(path); give it to `undo --resume`")
        }
        let prefix = try KeySource.prefix(invocation, isV2: attempt.isV2)
        if let prefix, prefix != attempt.range.key, !prefix.isEmpty {
            throw .arguments("\(path) is the import of other keys; omit --prefix or --resume")
        }
        if let name = invocation.arguments.first,
            try KeySource(invocation, isWhole: false).checksum != attempt.sourceChecksum
        {
            throw .arguments(
                "\(name) does not have the keys with which this import began. Omit --resume to "
                    + "import it as it is, or omit \(name) to write the keys of the first attempt.")
        }
        let keys = try await attempt.keys(savedAt: path, invocation)
        let present = try await keys.present(comparedWith: file.keys)
        try attempt.start.check(present)
        ToolOutput.write("Continuing with the keys in \(path):\n")
        return Importation(
            keys: keys, wanted: file.keys, present: present,
            plan: UndoPlan(old: file.keys, present: present, start: attempt.start), prefix: prefix,
            checksum: attempt.sourceChecksum, resumed: path, invocation: invocation)
    }
}
