//  Responses of the Lease service. Their JSON is that of types of Go's client library, which embed
//  the header.

import EtcdProto
import EtcdToolSupport
import Protobuf
import RuntimeCore

extension Output {
    func show(_ response: LeaseGrantResponse) throws(ToolError) {
        try show(
            lease: response, header: response.header,
            simple: "lease \(LeaseText.text(response.id)) granted with TTL(\(response.ttl)s)",
            fields: "\"ID\" : \(lease(response.id))\n\"TTL\" : \(response.ttl)",
            json: """
                "ID":\(response.id),"TTL":\(response.ttl),"Error":\(json: response.error)
                """)
    }

    func show(_ response: LeaseKeepAliveResponse) throws(ToolError) {
        try show(
            lease: response, header: response.header,
            simple: "lease \(LeaseText.text(response.id)) keepalived with TTL(\(response.ttl))",
            fields: "\"ID\" : \(lease(response.id))\n\"TTL\" : \(response.ttl)",
            json: "\"ID\":\(response.id),\"TTL\":\(response.ttl)")
    }

    /// - Parameter hasKeys: whether the keys were requested.
    func show(_ response: LeaseTimeToLiveResponse, hasKeys: Bool) throws(ToolError) {
        var response = response
        response.keys = response.keys.radixSorted()
        var simple: OutputText = """
            lease \(LeaseText.text(response.id)) granted with TTL(\(response.grantedTTL)s), \
            remaining(\(response.ttl)s)
            """
        if hasKeys {
            simple.add(", attached keys([\(response.keys.map { "\($0)" }, separator: " ")])")
        }
        if response.grantedTTL == 0, response.ttl == -1 {
            simple = "lease \(LeaseText.text(response.id)) already expired"
        }
        var fields: OutputText = """
            "ID" : \(lease(response.id))
            "TTL" : \(response.ttl)
            "GrantedTTL" : \(response.grantedTTL)
            """
        for key in response.keys { fields.add("\n\"Key\" : \(quoted: key)") }
        try show(
            lease: response, header: response.header, simple: simple,
            fields: fields,
            json: """
                "id":\(response.id),"ttl":\(response.ttl),"granted-ttl":\(response.grantedTTL),\
                "keys":\(json: response.keys, { "\(base64: $0)" })
                """)
    }

    func show(_ response: LeaseLeasesResponse) throws(ToolError) {
        let ids = response.leases.map(\.id)
        try show(
            lease: response, header: response.header,
            simple: """
                \((["found \(ids.count) leases"] as [OutputText])
                    + ids.map { "\(LeaseText.text($0))" }, separator: "\n")
                """,
            fields: "\(ids.map { "\"ID\" : \(lease($0))" }, separator: "\n")",
            json: "\"leases\":[\(ids.map { "{\"id\":\($0)}" }, separator: ",")]")
    }

    /// Writes a lease response in the chosen format.
    ///
    /// - Parameter json: the fields of the JSON object that follow the header.
    private func show(
        lease response: some ProtobufMessage, header: ResponseHeader?,
        simple: OutputText, fields: OutputText, json: OutputText
    ) throws(ToolError) {
        // etcdctl writes only the embedded message.
        if format == .protobuf, let header { return ToolOutput.write(encoded(header)) }
        try show(
            response, header: header, simple: { .line(simple) },
            fields: { fields.bytes.isEmpty ? fields : .line(fields) },
            json: { "{\(embedded: header)\(json)}" })
    }
}

extension OutputText.StringInterpolation {
    mutating func appendInterpolation(base64 bytes: Bytes) {
        var output: [UInt8] = []
        ProtobufJSON.writeBase64(bytes, into: &output)
        appendInterpolation(Bytes(output))
    }
}
