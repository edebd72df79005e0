//  `lease`: grants, renews, lists and revokes leases.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum LeaseCommands {
    static let command = ToolCommand(
        use: "lease <subcommand>",
        short: "Lease related commands. Use `etcdctl lease --help` to see subcommands",
        long: "Lease related commands", group: V3Program.keys,
        subcommands: [grant, revoke, timeToLive, list, keepAlive])

    private static let grant = ToolCommand(
        use: "grant <ttl>", short: "Creates leases",
        body: { invocation in
            guard invocation.arguments.count == 1 else {
                throw ToolError.arguments("lease grant command needs TTL argument")
            }
            let ttl: Int64
            do throws(NumberError) {
                ttl = try NumberError.signed(invocation.arguments[0])
            } catch {
                throw ToolError.arguments("bad TTL (\(error))")
            }
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                LeaseGrantRequest(ttl: ttl), failure: "failed to grant lease")
            try context.output.show(response)
            return 0
        })

    private static let revoke = ToolCommand(
        use: "revoke <leaseID>", short: "Revokes leases",
        body: { invocation in
            let id = try id(invocation, "lease revoke command needs 1 argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                LeaseRevokeRequest(id: id),
                failure: "failed to revoke lease")
            try context.output.show(response, simple: "lease \(LeaseText.text(id)) revoked")
            return 0
        })

    private static let timeToLive = ToolCommand(
        use: "timetolive <leaseID> [options]", short: "Get lease information",
        flags: [.boolean("keys", "Get keys attached to this lease")],
        body: { invocation in
            let id = try id(
                invocation, "lease timetolive command needs lease ID as argument")
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                LeaseTimeToLiveRequest(id: id, keys: invocation.isOn("keys")),
                exitCode: ToolExit.badConnection)
            try context.output.show(response, hasKeys: invocation.isOn("keys"))
            if response.ttl >= 0 { await UsageCommands.noteOwner(of: id, context) }
            return 0
        })

    private static let list = ToolCommand(
        use: "list", short: "List all active leases",
        body: { invocation in
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                LeaseLeasesRequest(),
                exitCode: ToolExit.badConnection)
            try context.output.show(response)
            return 0
        })

    private static let keepAlive = ToolCommand(
        use: "keep-alive [options] <leaseID>", short: "Keeps leases alive (renew)",
        flags: [
            .boolean(
                "once",
                "Resets the keep-alive time to its original value and cobrautl.Exits immediately")
        ],
        body: { invocation in
            let id = try id(
                invocation, "lease keep-alive command needs lease ID as argument")
            let context = try await CommandContext(invocation)
            if invocation.isOn("once") {
                let response = try await context.call(
                    LeaseKeepAliveRequest(id: id), exitCode: ToolExit.badConnection)
                guard response.ttl > 0 else {
                    throw ToolError(
                        "etcdserver: requested lease not found", exitCode: ToolExit.badConnection)
                }
                try? context.output.show(response)
                return 0
            }
            var renewals = LeaseKeepAlives(
                of: id, client: context.cluster, until: context.settings.newDeadline)
            while let response = try await next(&renewals) { try context.output.show(response) }
            if context.output.format == .simple {
                OutputText.line("lease \(LeaseText.text(id)) expired or revoked.").print()
            }
            return 0
        })

    /// Returns the next keep-alive response. Returns `nil` if the lease is gone, or if no
    /// keep-alive succeeded within its TTL.
    private static func next(
        _ renewals: inout LeaseKeepAlives
    ) async throws(ToolError) -> LeaseKeepAliveResponse? {
        do throws(GRPCStatus) {
            return try await renewals.next()
        } catch {
            if error == .deadlineExceeded { return nil }
            throw ToolError(error)
        }
    }

    private static func id(
        _ invocation: ToolInvocation, _ usage: String
    ) throws(ToolError) -> Int64 {
        guard invocation.arguments.count == 1 else { throw .arguments(usage) }
        do throws(NumberError) {
            return try NumberError.signed(invocation.arguments[0], radix: 16)
        } catch {
            throw .arguments("bad lease ID arg (\(error)), expecting ID in Hex")
        }
    }
}
