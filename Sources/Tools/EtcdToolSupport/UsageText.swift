//  Authors, clients and keys as text for a terminal.

package import EtcdProto
import RuntimeCore

extension Author {
    /// For example `by alice at 10.0.0.7`, `by 10.0.0.7`, or `lease expired`.
    package var text: String {
        if isExpiry { return "lease expired" }
        return "by " + [user, address].filter { !$0.isEmpty }.joined(separator: " at ").printable
    }
}

extension ClientName {
    /// For example `alice at 10.0.0.7:41230 (grpc-go/1.59.0, on m1)`.
    package var text: String {
        let who = [user, address].filter { !$0.isEmpty }.joined(separator: " at ")
        return "\(who) (\(agent.isEmpty ? api : agent), on \(member))".printable
    }
}

extension UsedKeys {
    package var isPrefix: Bool {
        !rangeEnd.isEmpty && (isV2 || rangeEnd == RangeEnd.of(prefix: key))
    }

    /// For example `/app/mode`, `/app/ (prefix)`, `a to b`, or `/app (v2, recursive)`.
    package var text: String {
        var text = key.shellText + (isCut ? "..." : "")
        if isV2 { return text + (isPrefix ? " (v2, recursive)" : " (v2)") }
        if rangeEnd == RangeEnd.unbounded {
            return key.array.allSatisfy { $0 == 0 } ? "all keys" : text + " and all after it"
        }
        if !rangeEnd.isEmpty { text += isPrefix ? " (prefix)" : " to \(rangeEnd.shellText)" }
        return text
    }
}

extension Load {
    /// For example `1.3 MB/s`.
    package var throughputText: String { SizeText.text(Int(bytesPerSecond.rounded())) + "/s" }

    /// The requests of a second, with one decimal if they are few.
    package var rateText: String {
        let tenths = Int((requestsPerSecond * 10).rounded())
        if tenths == 0 { return requests > 0 ? "<0.1" : "0" }
        return tenths < 100 ? "\(tenths / 10).\(tenths % 10)" : "\((tenths + 5) / 10)"
    }
}
