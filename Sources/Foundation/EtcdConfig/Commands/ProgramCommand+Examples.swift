//  The examples that `--help` and the manual page show. `CommandExampleTests` parses each of them.

extension ProgramCommand {
    /// The examples of each command, by its words after `etcd-swift`. The empty key is the program
    /// itself. A line that starts with `#` explains the command below it.
    static let examples: [String: String] = [
        "": """
        # Start a single member for a first test, with its data in ./default.etcd
        etcd-swift

        # Check a configuration file, and start a member with it
        etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.conf
        etcd-swift --config-file /etc/etcd-swift/etcd-swift.conf

        # Write a key, and read it
        etcd-swift ctl put greeting hello
        etcd-swift ctl get greeting

        # Show the options and examples of one command
        etcd-swift help snapshot restore
        """,
        "config check": """
        # Check the configuration of the service before you restart it
        etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.conf
        """,
        "config print": """
        # Show all settings, and where each value comes from
        etcd-swift config print --config-file /etc/etcd-swift/etcd-swift.conf
        """,
        "healthcheck": """
        # Check two members
        etcd-swift healthcheck --endpoints http://10.0.0.1:2379,http://10.0.0.2:2379

        # Check the member on this machine, even if the cluster has no quorum
        etcd-swift healthcheck --serializable --config-file /etc/etcd-swift/etcd-swift.conf
        """,
        "diagnose": """
        # Examine a running cluster
        etcd-swift diagnose --endpoints http://10.0.0.1:2379

        # Find out why a member does not start
        etcd-swift diagnose --data-dir /var/lib/etcd-swift
        """,
        "snapshot": """
        # Save a backup, and show what it contains
        etcd-swift snapshot save backup.db
        etcd-swift snapshot status backup.db
        """,
        "snapshot save": """
        # Save a backup from the member at 10.0.0.1
        etcd-swift snapshot save backup.db --endpoints http://10.0.0.1:2379
        """,
        "snapshot status": """
        # Check a backup, and show its revision and size
        etcd-swift snapshot status backup.db --write-out table
        """,
        "snapshot list": """
        # List the scheduled backups in an S3 bucket
        etcd-swift snapshot list s3://backups/etcd --write-out table

        # Check all backups in a directory for corruption
        etcd-swift snapshot list file:///var/backups/etcd --check
        """,
        "snapshot remove": """
        # Delete all but the newest backup of a line. snapshot list shows the IDs of the lines.
        etcd-swift snapshot remove s3://backups/etcd --line 5c1f0e7a --keep 1
        """,
        "snapshot dismiss": """
        # Confirm that the new cluster that uses this bucket was meant to start empty
        etcd-swift snapshot dismiss s3://backups/etcd
        """,
        "snapshot restore": """
        # Check that the newest scheduled backup of this machine's member can be restored
        etcd-swift snapshot restore --dry-run --identity-file backup.key

        # Restore it in place of the stopped member's data, and print the command for the others
        etcd-swift snapshot restore --move-aside --identity-file backup.key

        # Restore a cluster with a single member. Writes after the backup are lost.
        etcd-swift snapshot restore backup.db --data-dir /var/lib/etcd-swift

        # Restore the member a of three. Restore the same file for b and c, too.
        etcd-swift snapshot restore backup.db --data-dir /var/lib/etcd-swift \\
          --name a --initial-advertise-peer-urls http://10.0.0.1:2380 \\
          --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380

        # Write the archived state at revision 4711 to a snapshot file
        etcd-swift snapshot restore s3://backups/etcd --revision 4711 --output before.db

        # Restore the state at 07:00 UTC, from the archive
        etcd-swift snapshot restore s3://backups/etcd --at 2026-12-22T07:00Z --move-aside
        """,
        "check": """
        # Check the data directory. Stop the member first.
        etcd-swift check --data-dir /var/lib/etcd-swift
        """,
        "recover": """
        # Continue with this member alone. Stop all members, and copy the data directory first.
        etcd-swift recover --data-dir /var/lib/etcd-swift

        # Give up this member's data, and rejoin with the data of the other members.
        # The cluster does not get the writes that only this member has.
        etcd-swift recover --from peers --data-dir /var/lib/etcd-swift
        """,
        "defrag": """
        # Defragment a stopped member. For running members, use "etcd-swift ctl defrag".
        etcd-swift defrag --data-dir /var/lib/etcd-swift
        """,
        "hashkv": """
        # Hash a stopped member's keys up to revision 1000, to compare it with another member
        etcd-swift hashkv /var/lib/etcd-swift/member/snap/db --rev 1000
        """,
        "migrate": """
        # After a downgrade of the cluster, give a stopped member the storage schema of etcd 3.5
        etcd-swift migrate --data-dir /var/lib/etcd-swift --target-version 3.5
        """,
        "version": """
        # Show the version
        etcd-swift version
        """,
        "help": """
        # Show the options and examples of one command
        etcd-swift help snapshot restore
        """,
        "ctl": """
        # Write a key, and read all keys with its prefix
        etcd-swift ctl put /shop/color blue
        etcd-swift ctl get --prefix /shop/

        # List the members of the cluster at 10.0.0.1
        etcd-swift ctl --endpoints http://10.0.0.1:2379 member list
        """,
        "ctl history": """
        # List the past values of one key
        etcd-swift ctl history /shop/color

        # List the changes of the last hour under a prefix
        etcd-swift ctl history --prefix /shop/ --since "1h ago"
        """,
        "ctl undo": """
        # Undo revision 42, and keep all other changes. history shows the revisions.
        etcd-swift ctl undo --prefix /shop/ --revision 42

        # Preview going back ten minutes. This would also delete the keys created since then.
        etcd-swift ctl undo --prefix /shop/ --to "10m ago" --dry-run

        # Give one key the value that it has in a backup
        etcd-swift ctl undo /shop/color --from-backup backup.db
        """,
        "ctl export": """
        # Save all keys with a prefix to a file
        etcd-swift ctl export --prefix /shop/ > shop.json
        """,
        "ctl import": """
        # Show which keys would be created or overwritten
        etcd-swift ctl import shop.json --dry-run

        # Import them without a confirmation. An import never deletes keys.
        etcd-swift ctl import shop.json --yes
        """,
        "discovery new": """
        # Create a token for three members, and print the settings to start them with
        etcd-swift discovery new --size 3 --endpoints http://10.0.1.1:2379
        """,
        "gateway start": """
        # Forward connections from 127.0.0.1:23790 to three members
        etcd-swift gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
        """,
        "grpc-proxy start": """
        # Serve clients on 127.0.0.1:23790, in front of three members
        etcd-swift grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
        """,
        "helm-hook": """
        # In a pod, as the chart does. The argument is the chart's new StatefulSet as JSON.
        etcd-swift helm-hook --peer-secret etcd-peer "$(cat statefulset.json)"
        """,
        "completion": """
        # Install the completion for bash
        etcd-swift completion bash > /etc/bash_completion.d/etcd-swift
        """,
        "man": """
        # Read the manual page
        etcd-swift man | man -l -
        """,
    ]

    /// Returns the examples of a command such as `snapshot save`, indented for a help text. Returns
    /// an empty text if the command has none.
    package static func example(of words: String) -> String {
        (examples[words] ?? "").split(separator: "\n", omittingEmptySubsequences: false)
            .map { $0.isEmpty ? "" : "  \($0)" }.joined(separator: "\n")
    }
}

extension ToolCommand {
    /// Returns this command with the examples and descriptions of `ProgramCommand`, for itself and
    /// for its subcommands. Examples that a command already has are kept.
    ///
    /// - Parameter parents: the words between `etcd-swift` and this command, such as `["ctl"]`.
    package func documented(below parents: [String] = []) -> ToolCommand {
        let words = parents + [name]
        var command = self
        if example.isEmpty {
            command.example = ProgramCommand.example(of: words.joined(separator: " "))
        }
        if let known = ProgramCommand.subcommands.first(where: { $0.words == words }) {
            command.long = HelpText.wrapped(known.command.short, indent: 0)
        }
        command.subcommands = subcommands.map { $0.documented(below: words) }
        return command
    }
}
