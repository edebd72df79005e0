//  The history of keys.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Output {
    private struct Version {
        let type: String
        let pair: KeyValue
        let time: String?
        let author: Author?

        /// The event's type, with its lease if it has one. The lease may explain a later deletion.
        var title: String {
            type
                + (pair.lease == 0
                    ? "" : " with lease \(LeaseText.text(pair.lease))")
        }
    }

    /// Writes the events of a key. The format `protobuf` is that of `watch`, and has no times.
    ///
    /// - Parameter times: the time of each revision for which it is known.
    func show(history: WatchResponse, times: [Int64: RevisionTime]) throws(ToolError) {
        let versions = history.events.map {
            Version(
                type: $0.type.name, pair: $0.kv ?? KeyValue(), time: times[$0.revision]?.timeText,
                author: times[$0.revision]?.author)
        }
        try show(
            history, header: history.header, addSimple: { addSimple(versions, to: &$0) },
            addFields: { addFields(versions, to: &$0) },
            json: { json(history, versions: versions) },
            table: { table(versions: versions) })
    }

    /// Writes the summary of a history, in the format `simple` or `table`.
    func show(changes: [ChangeSummary], of history: WatchResponse) throws(ToolError) {
        let rows = changes.map {
            [
                $0.revisionText, $0.first.timeText ?? "-", Bytes($0.text.bytes).text,
                $0.first.author?.text ?? "",
            ]
        }
        try show(
            history, header: history.header,
            simple: { "\(rows.map(Self.line).joined())" }, fields: nil,
            table: { Table(headings: ["revision", "time", "change", "author"], rows: rows) })
    }

    /// Joins a revision, its time, its change, and its author if that is known.
    private static func line(_ cells: [String]) -> String {
        cells.dropLast().joined(separator: " ") + (cells[3].isEmpty ? "\n" : " (\(cells[3]))\n")
    }

    private func addSimple(_ versions: [Version], to text: inout OutputText) {
        var values = self
        values.showsValuesOnly = true
        for each in versions {
            let cells = ["\(each.pair.modRevision)", each.time ?? "-", each.title]
            text.add("\(Self.line(cells + [each.author?.text ?? ""]))")
            if each.type == Event.EventType.put.name { values.addSimple(each.pair, to: &text) }
        }
    }

    private func addFields(_ versions: [Version], to text: inout OutputText) {
        for each in versions {
            text.add("\"Type\" : \(each.type)\n\"Time\" : \"\(each.time ?? "")\"\n")
            text.add("\"Author\" : \(quoted: each.author?.text ?? "")\n")
            addFields(each.pair, to: &text)
        }
    }

    private func json(_ history: WatchResponse, versions: [Version]) -> OutputText {
        let events = versions.map { each -> OutputText in
            let time: String = each.time.map { "\"time\":\"\($0)\"," } ?? ""
            let author: OutputText = each.author.map { "\"author\":\(json: $0)," } ?? ""
            return "{\"type\":\"\(each.type)\",\(time)\(author)\"kv\":\(json: each.pair)}"
        }
        return """
            {"header":\(json: history.header ?? ResponseHeader()),\
            "compact_revision":\(history.compactRevision),"events":[\(events, separator: ",")]}
            """
    }

    private func table(versions: [Version]) -> Table {
        let rows = versions.map { each -> [String] in
            let value: OutputText = "\(quoted: each.pair.value)"
            let isPut = each.type == Event.EventType.put.name
            return [
                "\(each.pair.modRevision)", each.time ?? "", each.title,
                isPut ? Bytes(value.bytes).text : "", each.author?.text ?? "",
            ]
        }
        return Table(headings: ["revision", "time", "type", "value", "author"], rows: rows)
    }
}
