//  The results of `clients` and `top`.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Output {
    /// The rows of each list of `top`.
    static let topRows = 10

    /// - Parameters:
    ///   - namesKeys: whether to show what each client watches and renews.
    ///   - standings: of the keys that may be part of locks.
    func show(clients report: UsageReport, namesKeys: Bool, standings: [Bytes: LockStanding])
        throws(ToolError)
    {
        func table() -> Table { Self.table(report.clients, standings: namesKeys ? standings : nil) }
        try show(
            report, header: nil, simple: { "\(report.clients.isEmpty ? "" : table().columns)" },
            fields: nil,
            json: {
                let clients = report.clients.map { json($0, standings: standings) }
                return "{\"clients\":[\(clients, separator: ",")],\(gaps(of: report))}"
            }, table: table)
    }

    func show(top report: UsageReport) throws(ToolError) {
        let busiest = Array(
            report.clients.filter { $0.load?.bytes ?? 0 > 0 }.prefix(Self.topRows))
        let sizes = report.sizes ?? KeySizes()
        func text(_ format: (Table) -> String) -> OutputText {
            let parts = [
                ("Busiest keys of the last minute (approximate)", Self.table(report.keys)),
                ("Busiest clients of the last minute", Self.table(busiest, standings: nil)),
                ("Largest keys", Self.table(sizes.keys, arePrefixes: false)),
                ("Largest prefixes", Self.table(sizes.prefixes, arePrefixes: true)),
            ]
            let texts = parts.map { "\($0):\n" + ($1.rows.isEmpty ? "none\n" : format($1)) }
            return "\(texts.joined(separator: "\n"))"
        }
        if format == .table { return text { ResultTable.text($0.headings, $0.rows) }.print() }
        try show(
            report, header: nil, simple: { text(\.columns) }, fields: nil,
            json: {
                """
                {"approximate":true,"keys":[\(report.keys.map(json), separator: ",")],\
                "clients":[\(busiest.map { json($0, standings: [:]) }, separator: ",")],\
                "largest_keys":[\(sizes.keys.map(json), separator: ",")],\
                "largest_prefixes":[\(sizes.prefixes.map(json), separator: ",")],\
                "measured_keys":\(sizes.measuredCount),"measured_all":\(!sizes.isPartial),\
                \(gaps(of: report))}
                """
            })
    }

    /// Formats a time in its largest unit that has at least two, such as `90s`, `5m` or `3d`.
    static func age(_ milliseconds: Int64) -> String {
        let seconds = milliseconds / 1_000
        let units: [(name: String, seconds: Int64)] = [("d", 86_400), ("h", 3_600), ("m", 60)]
        let unit = units.first { seconds >= 2 * $0.seconds } ?? ("s", 1)
        return "\(seconds / unit.seconds)\(unit.name)"
    }

    // MARK: Tables

    /// - Parameter standings: `nil` for a table without the keys of each client.
    private static func table(_ clients: [ClientUsage], standings: [Bytes: LockStanding]?) -> Table
    {
        let rows = clients.map { client -> [String] in
            let name = client.name ?? ClientName()
            let load = client.load ?? Load()
            let cells = [
                name.address, name.user, name.member, name.api, age(client.ageMilliseconds),
                load.rateText, load.throughputText, "\(client.watchCount)", "\(client.leaseCount)",
                name.agent,
            ]
            return (cells + (standings.map { [keys(of: client, standings: $0)] } ?? []))
                .map { $0.isEmpty ? "-" : $0.printable }
        }
        return Table(
            headings: [
                "address", "user", "member", "api", "age", "requests/s", "bytes/s", "watches",
                "leases", "user agent",
            ] + (standings == nil ? [] : ["keys"]), rows: rows)
    }

    private static func keys(of client: ClientUsage, standings: [Bytes: LockStanding]) -> String {
        let renewed = client.leases.flatMap { renewal in
            let verb = renewal.isGrant ? "has leased" : "renews"
            let texts = renewal.keys.map { keys in
                switch standings[keys.key] {
                case .holds: "holds \(keys.text)"
                case .waits: "waits with \(keys.text)"
                case .oldest: "\(verb) \(keys.text) (the oldest)"
                case nil: "\(verb) \(keys.text)"
                }
            }
            return texts + (renewal.omittedKeys > 0 ? ["more keys: \(renewal.omittedKeys)"] : [])
        }
        let rest = client.leaseCount - Int64(client.leases.count)
        let watched = client.watches.map { "watches \($0.text)" }
        return (renewed + (rest > 0 ? ["more leases: \(rest)"] : []) + watched)
            .joined(separator: "; ")
    }

    private static func table(_ keys: [KeyUsage]) -> Table {
        let rows = keys.map { usage -> [String] in
            let load = usage.load ?? Load()
            return [
                load.throughputText, load.rateText, SizeText.text(Int(load.bytes)),
                "\(load.requests - usage.writes)",
                "\(usage.writes)", usage.keys?.text ?? "", usage.client?.text ?? "",
            ]
        }
        return Table(
            headings: ["bytes/s", "requests/s", "bytes", "reads", "writes", "key", "client"],
            rows: rows)
    }

    private static func table(_ sizes: [KeySize], arePrefixes: Bool) -> Table {
        let rows = sizes.map { size in
            [SizeText.text(Int(size.bytes))] + (arePrefixes ? ["\(size.count)"] : [])
                + [size.keys?.text ?? ""]
        }
        return Table(headings: ["size"] + (arePrefixes ? ["keys", "prefix"] : ["key"]), rows: rows)
    }

    // MARK: JSON

    private func json(_ client: ClientUsage, standings: [Bytes: LockStanding]) -> OutputText {
        let leases = client.leases.map { renewal -> OutputText in
            let keys = renewal.keys.map { keys -> OutputText in
                let standing: String =
                    standings[keys.key].map { ",\"lock\":\"\($0.rawValue)\"" } ?? ""
                return "{\(members(keys))\(standing)}"
            }
            let id: String =
                renewal.lease == 0 ? "" : "\"lease\":\"\(LeaseText.text(renewal.lease))\","
            return """
                {\(id)"keys":[\(keys, separator: ",")],"omitted_keys":\(renewal.omittedKeys),\
                "renewed":\(!renewal.isGrant),"age_seconds":\(renewal.ageMilliseconds / 1_000)}
                """
        }
        let watches = client.watches.map { keys -> OutputText in "{\(members(keys))}" }
        return """
            {\(members(client.name)),"connected":\(client.isConnected),\
            "age_seconds":\(client.ageMilliseconds / 1_000),\(members(client.load)),\
            "watches":\(client.watchCount),"leases":\(client.leaseCount),\
            "watched":[\(watches, separator: ",")],"leased":[\(leases, separator: ",")]}
            """
    }

    private func json(_ usage: KeyUsage) -> OutputText {
        """
        {\(members(usage.keys ?? UsedKeys())),\(members(usage.load)),"writes":\(usage.writes),\
        "client":{\(members(usage.client))}}
        """
    }

    private func json(_ size: KeySize) -> OutputText {
        "{\(members(size.keys ?? UsedKeys())),\"bytes\":\(size.bytes),\"keys\":\(size.count)}"
    }

    private func members(_ name: ClientName?) -> OutputText {
        let name = name ?? ClientName()
        return """
            "address":\(json: name.address),"user":\(json: name.user),\
            "member":\(json: name.member),"api":\(json: name.api),"user_agent":\(json: name.agent)
            """
    }

    private func members(_ load: Load?) -> OutputText {
        let load = load ?? Load()
        return """
            "requests":\(load.requests),"bytes":\(load.bytes),\
            "requests_per_second":\((load.requestsPerSecond * 100).rounded() / 100),\
            "bytes_per_second":\(Int(load.bytesPerSecond.rounded()))
            """
    }

    /// The keys are text, with escapes such as `\xff` for bytes that cannot be printed.
    private func members(_ keys: UsedKeys) -> OutputText {
        func text(_ key: Bytes) -> String {
            var escaped: [UInt8] = []
            GoString.escapeInvisible(key, into: &escaped)
            return Bytes(escaped).text
        }
        var fields: OutputText = "\"key\":\(json: text(keys.key)),\"v2\":\(keys.isV2)"
        if keys.isPrefix {
            fields.add(",\"prefix\":true")
        } else if !keys.rangeEnd.isEmpty {
            fields.add(",\"range_end\":\(json: text(keys.rangeEnd))")
        }
        if keys.isCut { fields.add(",\"cut\":true") }
        return fields
    }

    private func gaps(of report: UsageReport) -> OutputText {
        let silent = report.silent.map { each -> OutputText in
            "{\"member\":\(json: each.member),\"reason\":\(json: each.reason)}"
        }
        return """
            "missing_members":[\(silent, separator: ",")],"forgotten":\(report.hasForgotten)
            """
    }
}

extension Output.Table {
    /// The table without borders, in columns that are aligned to the left.
    fileprivate var columns: String {
        let lines = [headings.map { $0.uppercased() }] + rows
        let widths = headings.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
        var text = ""
        for line in lines {
            for (cell, width) in zip(line.dropLast(), widths) {
                text += cell + String(repeating: " ", count: width + 2 - cell.count)
            }
            text += (line.last ?? "") + "\n"
        }
        return text
    }
}
