//  Responses of the v2 keys API, and how etcdctl shows them.

import EtcdHTTPClient
import EtcdToolSupport
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore

/// A key or directory.
struct V2ResponseNode: Sendable {
    var key = Bytes.empty
    var isDirectory = false
    var value = Bytes.empty
    var nodes: [V2ResponseNode]?
    var createdIndex: UInt64 = 0
    var modifiedIndex: UInt64 = 0
    var expiration: Bytes?
    var ttl: Int64 = 0

    init(_ json: JSONValue) {
        key = json["key"]?.bytes ?? .empty
        isDirectory = json["dir"]?.bool ?? false
        value = json["value"]?.bytes ?? .empty
        nodes = json["nodes"]?.elements?.map { V2ResponseNode($0) }
        createdIndex = json["createdIndex"]?.unsigned ?? 0
        modifiedIndex = json["modifiedIndex"]?.unsigned ?? 0
        expiration = json["expiration"]?.bytes
        if case .number(let text)? = json["ttl"] { ttl = Int64(text) ?? 0 }
    }

    var json: OutputText {
        var members: [OutputText] = ["\"key\":\(json: key)"]
        if isDirectory { members.append("\"dir\":true") }
        members.append("\"value\":\(json: value)")
        let children: OutputText = nodes.map { "[\($0.map(\.json), separator: ",")]" } ?? "null"
        members.append("\"nodes\":\(children)")
        members.append("\"createdIndex\":\(createdIndex),\"modifiedIndex\":\(modifiedIndex)")
        if let expiration { members.append("\"expiration\":\(json: expiration)") }
        if ttl != 0 { members.append("\"ttl\":\(ttl)") }
        return "{\(members, separator: ",")}"
    }
}

struct V2Response: Sendable {
    let action: String
    let node: V2ResponseNode
    let previous: V2ResponseNode?
    /// The index of the store.
    let index: UInt64

    /// Parses a response, and throws if it is an error. Returns `nil` if it has no body, as when
    /// the server ends a long poll.
    init?(_ response: HTTPClientResponse) throws(V2Failure) {
        let isSuccess = response.status == 200 || response.status == 201
        if isSuccess, response.body.readableBytes == 0 { return nil }
        guard let json = response.json, case .object = json else {
            throw V2Failure(
                message: "client: response is invalid json. The endpoint is probably not valid "
                    + "etcd cluster endpoint")
        }
        guard isSuccess else {
            throw V2Failure(
                message: "\(json["errorCode"]?.unsigned ?? 0): \(json["message"]?.text ?? "") "
                    + "(\(json["cause"]?.text ?? "")) [\(json["index"]?.unsigned ?? 0)]")
        }
        action = json["action"]?.text ?? ""
        node = V2ResponseNode(json["node"] ?? .null)
        previous = json["prevNode"].map { V2ResponseNode($0) }
        index = response.headers.first(name: "X-Etcd-Index").flatMap { UInt64($0) } ?? 0
    }

    private var json: OutputText {
        """
        {"action":\(json: action),"node":\(node.json),"prevNode":\
        \(previous?.json ?? "null" as OutputText)}
        """
    }

    /// Prints the response.
    ///
    /// - Parameter format: the value of `--output`.
    func show(_ format: String) {
        let isDeletion = action == "delete"
        switch format {
        case "simple":
            OutputText.line(
                isDeletion ? "PrevNode.Value: \(previous?.value ?? .empty)" : "\(node.value)"
            ).print()
        case "extended":
            var text: OutputText = """
                Key: \(node.key)
                Created-Index: \(node.createdIndex)
                Modified-Index: \(node.modifiedIndex)

                """
            if let previous { text.add(line: "PrevNode.Value: \(previous.value)") }
            text.add("TTL: \(node.ttl)\nIndex: \(index)\n")
            if !isDeletion { text.add("\n\(node.value)\n") }
            text.print()
        case "json": OutputText.line(json).print()
        default: ToolOutput.writeError("Unsupported output format: \(format)\n")
        }
    }
}

extension OutputText.StringInterpolation {
    fileprivate mutating func appendInterpolation(json bytes: Bytes) {
        var output: [UInt8] = []
        JSONValue.writeString(bytes, into: &output)
        appendInterpolation(Bytes(output))
    }
}
