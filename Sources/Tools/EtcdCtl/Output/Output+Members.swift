//  Responses of the Cluster service.

import EtcdProto
import EtcdToolSupport

extension Output {
    func show(_ response: MemberAddResponse) throws(ToolError) {
        let member = response.member ?? ClusterMember()
        try show(
            response, header: response.header,
            simple: {
                """
                Member \(hex: member.id, width: 16, padding: " ") added\
                \(member.isLearner ? " as learner " : " ")to cluster \
                \(hex: response.header?.clusterID ?? 0, width: 16, padding: " ")

                """
            },
            fields: nil,
            json: isHex
                ? {
                    """
                    {"header":\(hex(response.header)),"member":\(hex(member)),\
                    "members":[\(response.members.map(hex), separator: ",")]}
                    """
                } : nil)
    }

    /// Writes the response to a membership change.
    ///
    /// - Parameter change: the verb for the message, such as `removed from`.
    func show(
        _ response: some ProtobufMessage, _ change: String, _ id: UInt64, header: ResponseHeader?,
        _ members: [ClusterMember]
    ) throws(ToolError) {
        try show(
            response, header: header,
            simple: {
                """
                Member \(hex: id, width: 16, padding: " ") \(change) cluster \
                \(hex: header?.clusterID ?? 0, width: 16, padding: " ")

                """
            }, fields: nil, json: isHex ? { json(header, members) } : nil)
    }

    func show(_ response: MemberListResponse) throws(ToolError) {
        let rows = response.members.map { member in
            [
                String(member.id, radix: 16), member.name.isEmpty ? "unstarted" : "started",
                member.name, member.peerURLs.joined(separator: ","),
                member.clientURLs.joined(separator: ","), String(member.isLearner),
            ]
        }
        try show(
            response, header: response.header,
            simple: { Output.lines(rows) }, fields: { fields(response.members) },
            json: isHex ? { json(response.header, response.members) } : nil,
            table: {
                Table(
                    headings: [
                        "ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner",
                    ], rows: rows)
            })
    }

    /// The rows of a table in the format `simple`.
    static func lines(_ rows: [[String]]) -> OutputText {
        var text = OutputText()
        for row in rows { text.add(line: "\(row.joined(separator: ", "))") }
        return text
    }

    private func fields(_ members: [ClusterMember]) -> OutputText {
        var text = OutputText()
        for member in members {
            text.add(line: "\"ID\" : \(id(member.id))")
            text.add(line: "\"Name\" : \(quoted: member.name)")
            for url in member.peerURLs { text.add(line: "\"PeerURL\" : \(quoted: url)") }
            for url in member.clientURLs { text.add(line: "\"ClientURL\" : \(quoted: url)") }
            text.add(line: "\"IsLearner\" : \(member.isLearner)")
            text.add("\n")
        }
        return text
    }

    // MARK: JSON with hexadecimal IDs

    private func json(_ header: ResponseHeader?, _ members: [ClusterMember]) -> OutputText {
        "{\"header\":\(hex(header)),\"members\":[\(members.map(hex), separator: ",")]}"
    }

    private func hex(_ header: ResponseHeader?) -> OutputText {
        var rest = header ?? ResponseHeader()
        let cluster = rest.clusterID
        let member = rest.memberID
        rest.clusterID = 0
        rest.memberID = 0
        return """
            {"cluster_id":"\(hex: cluster)","member_id":"\(hex: member)"\(following: rest)}
            """
    }

    private func hex(_ member: ClusterMember) -> OutputText {
        var rest = member
        rest.id = 0
        return "{\"ID\":\"\(hex: member.id)\"\(following: rest)}"
    }
}

extension OutputText.StringInterpolation {
    /// Appends the JSON fields of a message, each preceded by a comma.
    fileprivate mutating func appendInterpolation(following message: some ProtobufMessage) {
        let members = GoJSONWriter.members(of: message)
        if !members.isEmpty { appendLiteral(",") }
        appendInterpolation(String(decoding: members, as: UTF8.self))
    }
}
