//  The body of POST and PUT requests to /v2/members, `{"peerURLs":[…]}`, and its errors.

import EtcdMembership
import JSON
import RuntimeCore

/// An error with status 400. Those about URLs have etcd's texts (Protocol/http-v2.md 5).
struct MemberRequestError: Error, Equatable {
    let message: String
}

enum MemberRequestBody {
    /// The peer URLs, sorted.
    static func peerURLs(in body: Bytes) throws(MemberRequestError) -> [String] {
        let value: JSONValue
        do throws(JSONError) {
            value = try JSONValue.parse(body)
        } catch {
            throw MemberRequestError(message: error.description)
        }
        let urls = try strings(in: value)
        if urls.isEmpty { throw MemberRequestError(message: "no valid URLs given") }
        for url in urls {
            do throws(PeerURLError) {
                try PeerURL.check(url)
            } catch {
                throw MemberRequestError(message: error.description)
            }
        }
        return urls.sorted()
    }

    private static func strings(in value: JSONValue) throws(MemberRequestError) -> [String] {
        guard case .object(let fields) = value else {
            if case .null = value { return [] }
            throw MemberRequestError(message: "the request must be an object")
        }
        var urls: [String] = []
        for field in fields where isPeerURLs(field.name) {
            switch field.value {
            case .null: urls = []
            case .array(let elements):
                urls = []
                for element in elements {
                    if case .null = element {
                        urls.append("")
                    } else if let text = element.text {
                        // etcd ignores whitespace around a URL.
                        urls.append(trimmed(text))
                    } else {
                        throw wrongType
                    }
                }
            default: throw wrongType
            }
        }
        return urls
    }

    /// Names are case-insensitive, as in Go's decoder.
    private static func isPeerURLs(_ name: Bytes) -> Bool {
        name.text.lowercased() == "peerurls"
    }

    private static let wrongType = MemberRequestError(
        message: "the field peerURLs must be an array of strings")

    private static func trimmed(_ text: String) -> String {
        var rest = Substring(text)
        while rest.first?.isWhitespace == true { rest.removeFirst() }
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}
