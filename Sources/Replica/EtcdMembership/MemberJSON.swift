//  The JSON formats of a member: in configuration changes, in the store and between peers.

import JSON
package import Raft
package import RuntimeCore

/// The error for a member's JSON that is invalid.
package struct MemberFormatError: Error, Sendable, CustomStringConvertible {
    package let description: String
}

extension Member {
    /// Returns the member as JSON, with the ID as a number:
    /// `{"id":…,"peerURLs":[…],"isLearner":true,"name":…,"clientURLs":[…]}`. The last three fields
    /// are omitted if false or empty.
    package func json() -> [UInt8] {
        var bytes = Array("{\"id\":\(id.rawValue),\"peerURLs\":".utf8)
        JSONValue.writeStrings(peerURLs, into: &bytes)
        if isLearner { bytes += Array(",\"isLearner\":true".utf8) }
        if !name.isEmpty {
            bytes += Array(",\"name\":".utf8)
            JSONValue.writeString(Bytes(name), into: &bytes)
        }
        if !clientURLs.isEmpty {
            bytes += Array(",\"clientURLs\":".utf8)
            JSONValue.writeStrings(clientURLs, into: &bytes)
        }
        bytes.append(UInt8(ascii: "}"))
        return bytes
    }

    /// The value of `…/raftAttributes` in the store.
    package var raftAttributesJSON: [UInt8] {
        var bytes = Array("{\"peerURLs\":".utf8)
        JSONValue.writeStrings(peerURLs, into: &bytes)
        if isLearner { bytes += Array(",\"isLearner\":true".utf8) }
        bytes.append(UInt8(ascii: "}"))
        return bytes
    }

    /// The value of `…/attributes` in the store, which each member publishes about itself.
    package var attributesJSON: [UInt8] {
        var bytes = Array("{".utf8)
        if !name.isEmpty {
            bytes += Array("\"name\":".utf8)
            JSONValue.writeString(Bytes(name), into: &bytes)
        }
        if !clientURLs.isEmpty {
            if bytes.count > 1 { bytes.append(UInt8(ascii: ",")) }
            bytes += Array("\"clientURLs\":".utf8)
            JSONValue.writeStrings(clientURLs, into: &bytes)
        }
        bytes.append(UInt8(ascii: "}"))
        return bytes
    }

    package init(json: Bytes) throws(MemberFormatError) {
        self.init(value: try parse(json), missingID: nil)
        if id == .none { throw MemberFormatError(description: "member has no ID") }
    }

    /// Reads `raftAttributes` into a member of which only the ID is known.
    package mutating func readRaftAttributes(_ json: Bytes) throws(MemberFormatError) {
        let read = Member(value: try parse(json), missingID: id)
        peerURLs = read.peerURLs
        isLearner = read.isLearner
    }

    package mutating func readAttributes(_ json: Bytes) throws(MemberFormatError) {
        let read = Member(value: try parse(json), missingID: id)
        name = read.name
        clientURLs = read.clientURLs
    }

    init(value: JSONValue, missingID: MemberID?) {
        self.init(
            id: value["id"]?.unsigned.map { MemberID($0) } ?? missingID ?? .none,
            peerURLs: value["peerURLs"]?.strings ?? [],
            isLearner: value["isLearner"] == .bool(true),
            name: value["name"]?.text ?? "",
            clientURLs: value["clientURLs"]?.strings ?? [])
    }
}

/// The member in a configuration change, and whether the change promotes a learner.
package struct ConfChangeContext: Sendable, Hashable {
    package var member: Member
    package var isPromotion: Bool
    /// The `--max-learners` of the member that has proposed a learner; `nil` if that was etcd.
    /// Storing it in the entry gives the entry the same effect on each member, also in a replay
    /// after the setting has changed.
    package var maxLearners: Int?

    package init(json: Bytes) throws(MemberFormatError) {
        let value = try parse(json)
        member = Member(value: value, missingID: nil)
        isPromotion = value["isPromote"] == .bool(true)
        maxLearners = value["maxLearners"]?.unsigned.map { Int(clamping: $0) }
    }

    /// The context of a change that adds a member. etcd ignores the field for the limit.
    package static func additionJSON(of member: Member, maxLearners: Int) -> [UInt8] {
        guard member.isLearner else { return member.json() }
        return member.json().dropLast() + Array(",\"maxLearners\":\(maxLearners)}".utf8)
    }

    /// The context of a change that promotes a learner to a voter.
    package static func promotionJSON(of id: MemberID) -> [UInt8] {
        Array("{\"id\":\(id.rawValue),\"peerURLs\":null,\"isPromote\":true}".utf8)
    }
}

/// Returns the response to `GET /members` on the peer port.
package func memberListJSON(_ members: [Member]) -> [UInt8] {
    var bytes: [UInt8] = [UInt8(ascii: "[")]
    for (position, member) in members.enumerated() {
        if position > 0 { bytes.append(UInt8(ascii: ",")) }
        bytes += member.json()
    }
    bytes.append(UInt8(ascii: "]"))
    return bytes
}

/// Reads the result of `memberListJSON`.
package func parseMemberList(_ json: Bytes) throws(MemberFormatError) -> [Member] {
    guard case .array(let elements) = try parse(json) else {
        throw MemberFormatError(description: "member list is not an array")
    }
    return elements.map { Member(value: $0, missingID: nil) }
}

private func parse(_ json: Bytes) throws(MemberFormatError) -> JSONValue {
    do {
        return try JSONValue.parse(json)
    } catch {
        throw MemberFormatError(description: "bad member JSON: \(error)")
    }
}
