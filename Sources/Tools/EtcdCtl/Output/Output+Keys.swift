//  Responses of the KV service.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Output {
    func show(_ response: RangeResponse) throws(ToolError) {
        try show(
            response, header: response.header, addSimple: { addSimple(response, to: &$0) },
            addFields: { addFields(response, to: &$0) })
    }

    func show(_ response: PutResponse) throws(ToolError) {
        try show(
            response, header: response.header, addSimple: { addSimple(response, to: &$0) },
            addFields: { addFields(response, to: &$0) })
    }

    func show(_ response: DeleteRangeResponse) throws(ToolError) {
        try show(
            response, header: response.header, addSimple: { addSimple(response, to: &$0) },
            addFields: { addFields(response, to: &$0) })
    }

    func show(_ response: TxnResponse) throws(ToolError) {
        try show(
            response, header: response.header, addSimple: { addSimple(response, to: &$0) },
            addFields: { addFields(response, to: &$0) }, json: { Output.json(response) })
    }

    // MARK: simple

    private func addSimple(_ response: RangeResponse, to text: inout OutputText) {
        for pair in response.kvs { addSimple(pair, to: &text) }
    }

    private func addSimple(_ response: PutResponse, to text: inout OutputText) {
        text.add("OK\n")
        if let pair = response.prevKV { addSimple(pair, to: &text) }
    }

    private func addSimple(_ response: DeleteRangeResponse, to text: inout OutputText) {
        text.add("\(response.deleted)\n")
        for pair in response.prevKVs { addSimple(pair, to: &text) }
    }

    private func addSimple(_ response: TxnResponse, to text: inout OutputText) {
        text.add(response.succeeded ? "SUCCESS\n" : "FAILURE\n")
        for each in response.responses {
            text.add("\n")
            switch each.response {
            case .range(let range)?: addSimple(range, to: &text)
            case .put(let put)?: addSimple(put, to: &text)
            case .deleteRange(let delete)?: addSimple(delete, to: &text)
            case .txn, nil: text.add("unexpected response \(json: each)\n")
            }
        }
    }

    // MARK: fields

    private func addFields(_ response: RangeResponse, to text: inout OutputText) {
        for pair in response.kvs { addFields(pair, to: &text) }
        text.add("\"More\" : \(response.more)\n\"Count\" : \(response.count)\n")
    }

    private func addFields(_ response: PutResponse, to text: inout OutputText) {
        if let pair = response.prevKV { addFields(pair, prefix: "Prev", to: &text) }
    }

    private func addFields(_ response: DeleteRangeResponse, to text: inout OutputText) {
        text.add("\"Deleted\" : \(response.deleted)\n")
        for pair in response.prevKVs { addFields(pair, prefix: "Prev", to: &text) }
    }

    private func addFields(_ response: TxnResponse, to text: inout OutputText) {
        text.add("\"Succeeded\" : \(response.succeeded)\n")
        for each in response.responses {
            switch each.response {
            case .range(let range)?:
                text.add(fields(of: range.header))
                addFields(range, to: &text)
            case .put(let put)?:
                text.add(fields(of: put.header))
                addFields(put, to: &text)
            case .deleteRange(let delete)?:
                text.add(fields(of: delete.header))
                addFields(delete, to: &text)
            case .txn, nil: text.add("\"Unknown\" : \(quoted: "\(each)")\n")
            }
        }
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
