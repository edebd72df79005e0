//  `endpoint`: health, status and hashes, endpoint by endpoint.

import CommandLineParser
import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore

enum EndpointCommands {
    static let clusterFlag = ToolFlag.boolean(
        "cluster", "use all endpoints from the cluster member list")

    static let command = ToolCommand(
        use: "endpoint <subcommand>",
        short: "Endpoint related commands. Use `etcdctl endpoint --help` to see subcommands",
        long: "Endpoint related commands", group: V3Program.maintenance,
        inheritedFlags: [clusterFlag], subcommands: [health, status, hashKV])

    /// Returns the endpoints of the settings or, with `--cluster`, those of all members.
    static func endpoints(_ settings: CommandSettings) async throws(ToolError) -> [String] {
        guard settings.invocation.isOn("cluster") else { return settings.client.endpoints }
        let cluster = try await settings.connect()
        defer { cluster.close() }
        let lists: [[String]]
        do throws(GRPCStatus) {
            let response = try await cluster.call(
                MemberListRequest(linearizable: true),
                until: settings.newDeadline)
            lists = response.members.map(\.clientURLs).filter { !$0.isEmpty }
        } catch {
            throw ToolError(
                "failed to fetch endpoints from etcd cluster member list: \(error.toolText)")
        }
        let all = lists.flatMap(\.self)
        let refused = all.filter { !settings.client.permits($0) }
        if refused.isEmpty { return all }
        let reason = TLSRequirement.reason(refused)
        guard lists.allSatisfy({ $0.contains { !refused.contains($0) } }) else {
            throw ToolError(
                "\(reason); to use it nevertheless, replace --cluster by "
                    + "--endpoints=\(all.joined(separator: ","))")
        }
        ToolOutput.writeError("\(reason)\n")
        return all.filter { !refused.contains($0) }
    }

    // MARK: Health

    private static let health = ToolCommand(
        use: "health",
        short: "Checks the healthiness of endpoints specified in `--endpoints` flag",
        body: { invocation in
            let settings = try await CommandSettings(invocation)
            let endpoints = try await endpoints(settings)
            let results = await ProgressLine.duringRequest("checking \(endpoints.count) endpoints")
            {
                await concurrently(endpoints) { await check($0, settings) }
            }
            try settings.output.show(results)
            if results.contains(where: { !$0.error.isEmpty }) {
                throw ToolError("unhealthy cluster")
            }
            return 0
        })

    private static func check(
        _ endpoint: String, _ settings: CommandSettings
    ) async -> EndpointHealth {
        let cluster: Client
        do throws(ToolError) {
            cluster = try await settings.connect(to: [endpoint])
        } catch {
            return EndpointHealth(endpoint: endpoint, took: "", error: error.message)
        }
        let start = NIODeadline.now()
        let deadline = settings.newDeadline
        var error = ""
        do throws(GRPCStatus) {
            try await cluster.call(
                RangeRequest(key: Bytes("health")), until: deadline)
        } catch let status {
            // The request passed through consensus before its permission was checked.
            if status.message != "etcdserver: permission denied" { error = status.toolText }
        }
        let took = DurationText.text(nanoseconds: UInt64((.now() - start).nanoseconds))
        if error.isEmpty { error = await alarms(cluster, until: deadline) }
        cluster.close()
        return EndpointHealth(endpoint: endpoint, took: took, error: error)
    }

    /// Returns an error text if there are alarms.
    private static func alarms(
        _ cluster: Client, until deadline: NIODeadline
    ) async -> String {
        let response: AlarmResponse
        do throws(GRPCStatus) {
            response = try await cluster.call(
                AlarmRequest(action: .get), until: deadline)
        } catch {
            return "Unable to fetch the alarm list"
        }
        if response.alarms.isEmpty { return "" }
        let names = response.alarms.map { $0.alarm.isKnown ? $0.alarm.name : "UNKNOWN" }
        return "Active Alarm(s): " + names.map { $0 + " " }.joined()
    }

    // MARK: Status and hashes

    private static let status = ToolCommand(
        use: "status",
        short: "Prints out the status of endpoints specified in `--endpoints` flag",
        long: """
            When --write-out is set to simple, this command prints out comma-separated status \
            lists for each endpoint.
            The items in the lists are endpoint, ID, version, db size, is leader, is learner, \
            raft term, raft index, raft applied index, errors.
            """,
        body: { invocation in
            let settings = try await CommandSettings(invocation)
            let (found, error) = try await query(
                StatusRequest(), "status", settings)
            try settings.output.show(found)
            return error == nil ? 0 : ToolExit.failure
        })

    private static let hashKV = ToolCommand(
        use: "hashkv", short: "Prints the KV history hash for each endpoint in --endpoints",
        inheritedFlags: [
            .signed("rev", "maximum revision to hash (default: latest revision)")
        ],
        body: { invocation in
            let settings = try await CommandSettings(invocation)
            let (found, error) = try await query(
                HashKVRequest(revision: invocation.signed("rev")), "hash", settings)
            try settings.output.show(found)
            if let error { throw error }
            return 0
        })

    /// Sends a request to each endpoint in turn, and reports failures.
    ///
    /// - Returns: the responses, and the last error.
    private static func query<Request: ClientRequest>(
        _ request: Request, _ subject: String, _ settings: CommandSettings
    ) async throws(ToolError) -> ([(endpoint: String, response: Request.Response)], ToolError?) {
        var found: [(String, Request.Response)] = []
        var last: ToolError?
        for endpoint in try await endpoints(settings) {
            let cluster = try await settings.connect(to: [endpoint])
            do throws(GRPCStatus) {
                let response = try await ProgressLine.duringRequest("waiting for \(endpoint)") {
                    () async throws(GRPCStatus) in
                    try await cluster.call(
                        request, until: settings.newDeadline)
                }
                found.append((endpoint, response))
            } catch {
                ToolOutput.writeError(
                    "Failed to get the \(subject) of endpoint \(endpoint) (\(error.toolText))\n")
                last = ToolError(error)
            }
            cluster.close()
        }
        return (found, last)
    }
}
