//  What endpoints return: health, status and hashes.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

struct EndpointHealth: Sendable {
    let endpoint: String
    /// The duration of the check.
    let took: String
    /// Empty if the endpoint is healthy.
    let error: String

    var isHealthy: Bool { error.isEmpty }
}

extension Output {
    func show(_ list: [EndpointHealth]) throws(ToolError) {
        if format == .simple {
            for each in list where !each.isHealthy {
                ToolOutput.writeError(
                    "\(each.endpoint) is unhealthy: failed to commit proposal: \(each.error)\n")
            }
        }
        try show(
            simple: {
                list.filter(\.isHealthy).map {
                    """
                    \($0.endpoint) is healthy: successfully committed proposal: took = \($0.took)

                    """
                }
            },
            fields: {
                list.map {
                    """
                    "Endpoint" : \(quoted: $0.endpoint)
                    "Health" : \($0.isHealthy)
                    "Took" : \($0.took)
                    "Error" : \($0.error)


                    """
                }
            },
            json: {
                list.map {
                    """
                    {"endpoint":\(json: $0.endpoint),"health":\($0.isHealthy),\
                    "took":\(json: $0.took)\
                    \($0.isHealthy ? "" : ",\"error\":\(json: $0.error)" as OutputText)}
                    """
                }
            },
            table: Table(
                headings: ["endpoint", "health", "took", "error"],
                rows: list.map { [$0.endpoint, String($0.isHealthy), $0.took, $0.error] }))
    }

    func show(_ list: [(endpoint: String, response: StatusResponse)]) throws(ToolError) {
        let table = Table(
            headings: [
                "endpoint", "ID", "version", "storage version", "db size", "in use",
                "percentage not in use", "quota", "is leader", "is learner", "raft term",
                "raft index", "raft applied index", "errors", "downgrade target version",
                "downgrade enabled",
            ], rows: list.map { Output.row($0.endpoint, $0.response) })
        try show(
            simple: { [Output.lines(table.rows)] },
            fields: { list.map { fields($0.endpoint, $0.response) } },
            json: {
                list.map {
                    "{\"Endpoint\":\(json: $0.endpoint),\"Status\":\(json: $0.response)}"
                }
            }, table: table)
    }

    func show(_ list: [(endpoint: String, response: HashKVResponse)]) throws(ToolError) {
        let table = Table(
            headings: ["endpoint", "hash", "hash_revision"],
            rows: list.map {
                [$0.endpoint, String($0.response.hash), String($0.response.hashRevision)]
            })
        try show(
            simple: { [Output.lines(table.rows)] },
            fields: {
                list.map {
                    """
                    \(fields(of: $0.response.header))"Endpoint" : \(quoted: $0.endpoint)
                    "Hash" : \($0.response.hash)
                    "HashRevision" : \($0.response.hashRevision)


                    """
                }
            },
            json: {
                list.map {
                    "{\"Endpoint\":\(json: $0.endpoint),\"HashKV\":\(json: $0.response)}"
                }
            }, table: table)
    }

    /// Writes results of several endpoints, for which there is no protobuf message.
    private func show(
        simple: () -> [OutputText], fields: () -> [OutputText], json: () -> [OutputText],
        table: Table
    ) throws(ToolError) {
        switch format {
        case .simple: for text in simple() { text.print() }
        case .fields: for text in fields() { text.print() }
        case .json: OutputText.line("\(json: json(), { $0 })").print()
        case .table: ToolOutput.write(ResultTable.text(table.headings, table.rows))
        case .protobuf: throw unsupported
        }
    }

    // MARK: Status

    private static func row(_ endpoint: String, _ status: StatusResponse) -> [String] {
        let member = status.header?.memberID ?? 0
        let unused = status.dbSize > 0 ? 100 - status.dbSizeInUse * 100 / status.dbSize : 0
        return [
            endpoint, String(member, radix: 16), status.version, status.storageVersion,
            SizeText.text(Int(status.dbSize)), SizeText.text(Int(status.dbSizeInUse)),
            "\(unused)%", SizeText.text(Int(status.dbSizeQuota)),
            String(status.leader == member), String(status.isLearner), String(status.raftTerm),
            String(status.raftIndex), String(status.raftAppliedIndex),
            status.errors.joined(separator: ", "), status.downgradeInfo?.targetVersion ?? "",
            String(status.downgradeInfo?.enabled ?? false),
        ]
    }

    private func fields(_ endpoint: String, _ status: StatusResponse) -> OutputText {
        """
        \(fields(of: status.header))"Version" : \(quoted: status.version)
        "StorageVersion" : \(quoted: status.storageVersion)
        "DBSize" : \(status.dbSize)
        "DBSizeInUse" : \(status.dbSizeInUse)
        "DBSizeQuota" : \(status.dbSizeQuota)
        "Leader" : \(status.leader)
        "IsLearner" : \(status.isLearner)
        "RaftIndex" : \(status.raftIndex)
        "RaftAppliedIndex" : \(status.raftAppliedIndex)
        "Errors" : [\(status.errors.joined(separator: " "))]
        "Endpoint" : \(quoted: endpoint)
        "DowngradeTargetVersion" : \(quoted: status.downgradeInfo?.targetVersion ?? "")
        "DowngradeEnabled" : \(status.downgradeInfo?.enabled ?? false)


        """
    }
}
