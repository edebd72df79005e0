//  `alarm`, `defrag`, `downgrade`, `move-leader` and `snapshot`.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore

enum MaintenanceCommands {
    static let all = [alarm, defragment, downgrade, moveLeader, snapshot]

    // MARK: Alarms

    private static let alarm = ToolCommand(
        use: "alarm <subcommand>",
        short: "Alarm related commands. Use `etcdctl alarm --help` to see subcommands",
        long: "Alarm related commands", group: V3Program.maintenance,
        subcommands: [
            ToolCommand(
                use: "disarm", short: "Disarms all alarms",
                body: { invocation in
                    try requireNoArguments(invocation, "alarm disarm command accepts no arguments")
                    let context = try await CommandContext(invocation)
                    var ended = AlarmResponse()
                    for alarm in try await alarms(context).alarms {
                        let response = try await context.call(
                            AlarmRequest(
                                action: .deactivate, memberID: alarm.memberID, alarm: alarm.alarm))
                        ended.alarms += response.alarms
                    }
                    try context.output.show(ended)
                    return 0
                }),
            ToolCommand(
                use: "list", short: "Lists all alarms",
                body: { invocation in
                    try requireNoArguments(invocation, "alarm list command accepts no arguments")
                    let context = try await CommandContext(invocation)
                    try context.output.show(try await alarms(context))
                    return 0
                }),
        ])

    private static func alarms(_ context: CommandContext) async throws(ToolError) -> AlarmResponse {
        try await context.call(
            AlarmRequest(action: .get))
    }

    static func requireNoArguments(
        _ invocation: ToolInvocation, _ usage: String
    ) throws(ToolError) {
        if !invocation.arguments.isEmpty { throw .arguments(usage) }
    }

    // MARK: Defragmentation

    private static let defragment = ToolCommand(
        use: "defrag",
        short: "Defragments the storage of the etcd members with given endpoints",
        group: V3Program.maintenance, inheritedFlags: [EndpointCommands.clusterFlag],
        body: { invocation in
            let settings = try await CommandSettings(invocation)
            var exitCode: Int32 = 0
            for endpoint in try await EndpointCommands.endpoints(settings) {
                let cluster = try await settings.connect(to: [endpoint])
                let start = NIODeadline.now()
                func took() -> String {
                    DurationText.text(nanoseconds: UInt64((.now() - start).nanoseconds))
                }
                do throws(GRPCStatus) {
                    _ = try await ProgressLine.duringRequest("defragmenting \(endpoint)") {
                        () async throws(GRPCStatus) in
                        try await cluster.call(
                            DefragmentRequest(), until: settings.newDeadline)
                    }
                    ToolOutput.write(
                        "Finished defragmenting etcd member[\(endpoint)]. took \(took())\n")
                } catch {
                    ToolOutput.writeError(
                        "Failed to defragment etcd member[\(endpoint)]. took \(took()). "
                            + "(\(error.toolText))\n")
                    exitCode = ToolExit.failure
                }
                cluster.close()
            }
            return exitCode
        })

    // MARK: Downgrades

    private static let downgrade = ToolCommand(
        use: "downgrade <TARGET_VERSION>",
        short: "Downgrade related commands. Use `etcdctl downgrade --help` to see subcommands",
        long: "Downgrade related commands", group: V3Program.maintenance,
        subcommands: [
            downgrade(
                "validate", "Validate downgrade capability before starting downgrade", .validate),
            downgrade("enable", "Start a downgrade action to cluster", .enable),
            downgrade("cancel", "Cancel the ongoing downgrade action to cluster", .cancel),
        ])

    private static func downgrade(
        _ name: String, _ short: String, _ action: DowngradeRequest.DowngradeAction
    ) -> ToolCommand {
        let hasVersion = action != .cancel
        return ToolCommand(
            use: hasVersion ? "\(name) <TARGET_VERSION>" : name, short: short,
            body: { invocation in
                var version = ""
                if hasVersion {
                    guard let given = invocation.arguments.first else {
                        throw ToolError.arguments("TARGET_VERSION not provided")
                    }
                    if invocation.arguments.count > 1 {
                        throw ToolError.arguments("too many arguments")
                    }
                    if given.isEmpty { throw ToolError.arguments("target version not provided") }
                    version = given
                }
                let context = try await CommandContext(invocation)
                let response = try await context.call(
                    DowngradeRequest(action: action, version: version))
                try context.output.show(
                    response, header: response.header,
                    simple: {
                        "Downgrade \(name) success, cluster version \(response.version)\n"
                    }, fields: nil)
                return 0
            })
    }

    // MARK: Leadership

    private static let moveLeader = ToolCommand(
        use: "move-leader <transferee-member-id>",
        short: "Transfers leadership to another etcd cluster member.",
        group: V3Program.maintenance,
        body: { invocation in
            guard invocation.arguments.count == 1 else {
                throw ToolError.arguments("move-leader command needs 1 argument")
            }
            let target: UInt64
            do throws(NumberError) {
                target = try NumberError.unsigned(invocation.arguments[0], radix: 16)
            } catch {
                throw ToolError.arguments(error.description)
            }
            let settings = try await CommandSettings(invocation)
            for endpoint in settings.client.endpoints {
                let cluster = try await settings.connect(to: [endpoint])
                do throws(GRPCStatus) {
                    let status = try await cluster.call(
                        StatusRequest(), until: settings.deadline)
                    guard status.header?.memberID == status.leader else { continue }
                    let response = try await ProgressLine.duringRequest("transferring leadership") {
                        () async throws(GRPCStatus) in
                        try await cluster.call(
                            MoveLeaderRequest(targetID: target), until: settings.deadline)
                    }
                    try? settings.output.show(
                        response,
                        simple:
                            "Leadership transferred from \(hex: status.leader) to \(hex: target)",
                        hasFields: false)
                    return 0
                } catch {
                    throw ToolError(error)
                }
            }
            throw ToolError.arguments(
                "no leader endpoint given at [\(settings.client.endpoints.joined(separator: " "))]")
        })

    // MARK: Snapshots

    private static let snapshot: ToolCommand = {
        let example = """
              # Save snapshot to a given file
              etcdctl snapshot save /backup/etcd-snapshot.db
              \u{20}
              # Get snapshot from given address and save it to file
              etcdctl snapshot save --endpoints=127.0.0.1:3000 /backup/etcd-snapshot.db
              \u{20}
              # Get snapshot from given address with certificates
              etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/etcd/ca.crt \
            --cert=/etc/etcd/etcd.crt --key=/etc/etcd/etcd.key \
            snapshot save /backup/etcd-snapshot.db
              \u{20}
              # Get snapshot with certain user and password
              etcdctl --user=root --password=password123 snapshot save /backup/etcd-snapshot.db
              \u{20}
              # Get snapshot from given address with timeout
              etcdctl --endpoints=https://127.0.0.1:2379 --dial-timeout=20s \
            snapshot save /backup/etcd-snapshot.db
              \u{20}
              # Save snapshot with desirable time format
              etcdctl snapshot save /mnt/backup/etcd/backup_$(date +%Y%m%d_%H%M%S).db
            """
        var save = SnapshotSave.command(v2Keys: nil)
        save.example = example
        save.body = { invocation in
            if invocation.arguments.count != 1 {
                throw ToolError.arguments("snapshot save expects one argument <filename>")
            }
            let settings = try await CommandSettings(invocation)
            // Scripts that call this program as etcdctl expect one file.
            let v2Keys = invocation.calledAs == nil ? nil : V2SnapshotKeys.saver
            return try await SnapshotSave.save(
                invocation, settings: settings.client, v2Keys: v2Keys)
        }
        return ToolCommand(
            use: "snapshot <subcommand>", short: "Manages etcd node snapshots", example: example,
            group: V3Program.maintenance, subcommands: [save])
    }()
}
