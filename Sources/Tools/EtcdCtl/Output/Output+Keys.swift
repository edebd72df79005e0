//  Responses of the KV service.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Output {
    func show(_ response: RangeResponse) throws(ToolError) {
        try show(
            response, header: response.header, simple: { simple(response) },
            fields: { fields(response) })
    }

    func show(_ response: PutResponse) throws(ToolError) {
        try show(
            response, header: response.header, simple: { simple(response) },
            fields: { fields(response) })
    }

    func show(_ response: DeleteRangeResponse) throws(ToolError) {
        try show(
            response, header: response.header, simple: { simple(response) },
            fields: { fields(response) })
    }

    func show(_ response: TxnResponse) throws(ToolError) {
        try show(
            response, header: response.header, simple: { simple(response) },
            fields: { fields(response) }, json: { Output.json(response) })
    }

    // MARK: simple

    private func simple(_ response: RangeResponse) -> OutputText {
        var text = OutputText()
        for pair in response.kvs { text.add(simple(pair)) }
        return text
    }

    private func simple(_ response: PutResponse) -> OutputText {
        "OK\n\(response.prevKV.map { simple($0) } ?? OutputText())"
    }

    private func simple(_ response: DeleteRangeResponse) -> OutputText {
        var text: OutputText = "\(response.deleted)\n"
        for pair in response.prevKVs { text.add(simple(pair)) }
        return text
    }

    private func simple(_ response: TxnResponse) -> OutputText {
        var text: OutputText = response.succeeded ? "SUCCESS\n" : "FAILURE\n"
        for each in response.responses {
            text.add("\n")
            switch each.response {
            case .range(let range)?: text.add(simple(range))
            case .put(let put)?: text.add(simple(put))
            case .deleteRange(let delete)?: text.add(simple(delete))
            case .txn, nil: text.add("unexpected response \(json: each)\n")
            }
        }
        return text
    }

    // MARK: fields

    private func fields(_ response: RangeResponse) -> OutputText {
        var text = OutputText()
        for pair in response.kvs { text.add(fields(pair)) }
        text.add("\"More\" : \(response.more)\n\"Count\" : \(response.count)\n")
        return text
    }

    private func fields(_ response: PutResponse) -> OutputText {
        response.prevKV.map { fields($0, prefix: "Prev") } ?? OutputText()
    }

    private func fields(_ response: DeleteRangeResponse) -> OutputText {
        var text: OutputText = "\"Deleted\" : \(response.deleted)\n"
        for pair in response.prevKVs { text.add(fields(pair, prefix: "Prev")) }
        return text
    }

    private func fields(_ response: TxnResponse) -> OutputText {
        var text: OutputText = "\"Succeeded\" : \(response.succeeded)\n"
        for each in response.responses {
            switch each.response {
            case .range(let range)?: text.add("\(fields(of: range.header))\(fields(range))")
            case .put(let put)?: text.add("\(fields(of: put.header))\(fields(put))")
            case .deleteRange(let delete)?:
                text.add("\(fields(of: delete.header))\(fields(delete))")
            case .txn, nil: text.add("\"Unknown\" : \(quoted: "\(each)")\n")
            }
        }
        return text
    }

    // MARK: json

    /// The form of etcdctl, in which operations have a member `Response`.
    private static func json(_ response: TxnResponse) -> OutputText {
        var members: [OutputText] = []
        if let header = response.header { members.append("\"header\":\(json: header)") }
        if response.succeeded { members.append("\"succeeded\":true") }
        if !response.responses.isEmpty {
            members.append(
                "\"responses\":\(json: response.responses, { "{\"Response\":\(json($0))}" })")
        }
        return "{\(members, separator: ",")}"
    }

    private static func json(_ operation: ResponseOp) -> OutputText {
        if case .txn(let txn)? = operation.response { return "{\"response_txn\":\(json(txn))}" }
        return "\(json: operation)"
    }
}
