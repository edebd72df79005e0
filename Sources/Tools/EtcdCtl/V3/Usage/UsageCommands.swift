//  `clients` and `top`: who uses the cluster. etcdctl does not have them.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import Glibc
import NIOCore
import RuntimeCore

/// The place of a key among those that end with the IDs of their leases.
enum LockStanding: String {
    /// The keys have no values, as those of a lock.
    case holds, waits
    /// The key has a value. It leads if this is an election, but services also register so.
    case oldest
}

enum UsageCommands {
    static let clients = ToolCommand(
        use: "clients [options]",
        short: "List the clients of all members, with their load, watches and leases.",
        example: """
              # Who watches or renews something under a prefix, or holds a lock there?
              etcd-swift ctl clients --prefix /services/pay/

              # Who still uses the v2 API?
              etcd-swift ctl clients --v2
            """,
        group: V3Program.maintenance,
        flags: [
            .text("prefix", "List only clients that watch or renew a key with this prefix"),
            .boolean("v2", "List only clients of the v2 API"),
        ], argumentsMax: 0,
        body: { invocation in
            var request = UsageRequest()
            request.prefix = ExactText.bytes(invocation.text("prefix"))
            request.isV2Only = invocation.isOn("v2")
            let context = try await CommandContext(invocation)
            let report = try await ask(request, context)
            let standings = request.prefix.isEmpty ? [:] : await standings(in: report, context)
            try context.output.show(
                clients: report, namesKeys: !request.prefix.isEmpty, standings: standings)
            if report.clients.isEmpty { ToolOutput.writeError("No such client was found.\n") }
            return finish(report)
        })

    static let top = ToolCommand(
        use: "top",
        short: "Show the busiest keys and clients of the last minute, and the largest keys.",
        example: """
              # Find out what causes the load, and what takes the space
              etcd-swift ctl top
            """,
        group: V3Program.maintenance, argumentsMax: 0,
        body: { invocation in
            var request = TopRequest()
            request.limit = Int64(Output.topRows)
            request.wantsSizes = true
            let context = try await CommandContext(invocation)
            var report = try await ask(request, context)
            let deadline = context.settings.newDeadline
            request.isSizesOnly = true
            // Each request measures for a second, and the next one continues.
            while report.sizes?.isPartial == true, NIODeadline.now() < deadline {
                report.sizes = try await ask(request, context).sizes
            }
            try context.output.show(top: report)
            if let sizes = report.sizes, sizes.isPartial {
                ToolOutput.writeError(
                    "The sizes cover only the first \(sizes.measuredCount) keys. To measure all, "
                        + "raise --command-timeout.\n")
            }
            return finish(report)
        })

    private static func ask<Request: ClientRequest>(_ request: Request, _ context: CommandContext)
        async throws(ToolError) -> Request.Response
    {
        do throws(GRPCStatus) {
            return try await ProgressLine.duringRequest("asking all members") {
                () async throws(GRPCStatus) in try await context.callOwnMember(request)
            }
        } catch {
            if error.code == .unimplemented {
                throw ToolError(
                    "the endpoints lead to etcd or its proxy, which list no clients"
                )
            }
            let needsAdvice = error.isDenied && !error.message.contains("--user")
            let advice = needsAdvice ? "; only root sees the clients, so use --user root" : ""
            throw ToolError(error.toolText + advice)
        }
    }

    /// Says what the report lacks, and returns the exit code.
    private static func finish(_ report: UsageReport) -> Int32 {
        if report.hasForgotten {
            ToolOutput.writeError(
                "A member has had more closed connections or leases than its memory can record, "
                    + "so some are missing.\n")
        }
        note(report.silent)
        return report.silent.isEmpty ? 0 : ToolExit.failure
    }

    private static func note(_ silent: [SilentMember]) {
        for member in silent {
            let text = "The clients of member \(member.member) are missing: \(member.reason)"
            ToolOutput.writeError(text.printable + "\n")
        }
    }

    /// Returns the standing of each key in the report that may be part of a lock or an election.
    private static func standings(in report: UsageReport, _ context: CommandContext) async
        -> [Bytes: LockStanding]
    {
        var contenders: [Bytes: [Bytes]] = [:]
        for renewal in report.clients.flatMap(\.leases) {
            for key in renewal.keys.map(\.key) {
                if let name = renewal.lockName(of: key) {
                    contenders[name, default: []].append(key)
                }
            }
        }
        var standings: [Bytes: LockStanding] = [:]
        _ = await Concurrently(weightMax: 16).forEach(contenders.keys) {
            name async throws(GRPCStatus) in
            var oldest = RangeRequest(key: name, rangeEnd: RangeEnd.of(prefix: name), limit: 1)
            oldest.serializable = true
            oldest.sortTarget = .create
            oldest.sortOrder = .ascend
            return try await context.cluster.call(oldest, until: context.settings.newDeadline)
        } ended: { name, response in
            guard let first = response.kvs.first else { return }
            if first.value.isEmpty { for key in contenders[name] ?? [] { standings[key] = .waits } }
            standings[first.key] = first.value.isEmpty ? .holds : .oldest
        }
        return standings
    }

    /// Tells root who renews a lease. Scripts that call this program as etcdctl get no such note.
    static func noteOwner(of lease: Int64, _ context: CommandContext) async {
        guard context.invocation.calledAs != nil || isatty(STDERR_FILENO) != 0 else { return }
        var search = LeaseSearch()
        search.id = lease
        guard
            let found = try? await context.cluster.call(
                search, until: context.settings.newDeadline),
            found.hasOwners
        else { return }
        if let owner = found.leases.first?.owner, let renewal = found.leases.first?.renewal {
            ToolOutput.writeError(
                "\(renewal.isGrant ? "Granted" : "Renewed") "
                    + "\(Output.age(renewal.ageMilliseconds)) ago by \(owner.text).\n")
        }
        note(found.silent)
    }
}
