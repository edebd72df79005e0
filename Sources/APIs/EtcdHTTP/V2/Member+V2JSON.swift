//  The JSON form of a member in /v2/members.

import EtcdMembership
import JSON
import RuntimeCore

extension Member {
    /// Appends the member as `{"id":"…","name":"…","peerURLs":[…],"clientURLs":[…]}`. The ID is a
    /// hexadecimal string, and no field is omitted.
    func writeV2JSON(into output: inout [UInt8]) {
        output += Array("{\"id\":\"\(id)\",\"name\":".utf8)
        JSONValue.writeString(Bytes(name), into: &output)
        output += Array(",\"peerURLs\":".utf8)
        JSONValue.writeStrings(peerURLs, into: &output)
        output += Array(",\"clientURLs\":".utf8)
        JSONValue.writeStrings(clientURLs, into: &output)
        output.append(UInt8(ascii: "}"))
    }
}
