//  Members in the v2 API.

import EtcdHTTPClient
import JSON
import RuntimeCore

struct V2Member: Sendable {
    private static let path = "/v2/members"

    let id: String
    let name: String
    let peerURLs: [String]
    let clientURLs: [String]

    init(_ json: JSONValue) {
        id = json["id"]?.text ?? ""
        name = json["name"]?.text ?? ""
        peerURLs = json["peerURLs"]?.strings ?? []
        clientURLs = json["clientURLs"]?.strings ?? []
    }

    /// Creates a member with only an ID, for requests that need nothing else.
    init(id: String) {
        self.id = id
        name = ""
        peerURLs = []
        clientURLs = []
    }

    static func list(_ cluster: V2Cluster) async throws(V2Failure) -> [V2Member] {
        let response = try await cluster.send(V2HTTPRequest(path: Bytes(path)))
        return try body(of: response)["members"]?.elements?.map { V2Member($0) } ?? []
    }

    static func leader(_ cluster: V2Cluster) async throws(V2Failure) -> V2Member {
        V2Member(try body(of: try await cluster.send(V2HTTPRequest(path: Bytes(path + "/leader")))))
    }

    static func add(_ peerURL: String, _ cluster: V2Cluster) async throws(V2Failure) -> V2Member {
        let response = try await cluster.send(
            V2HTTPRequest(method: "POST", path: Bytes(path), json: json([peerURL])))
        return V2Member(try body(of: response, success: 201, failures: [409]))
    }

    func update(_ peerURLs: [String], _ cluster: V2Cluster) async throws(V2Failure) {
        let response = try await cluster.send(
            V2HTTPRequest(
                method: "PUT", path: Bytes("\(Self.path)/\(id)"), json: Self.json(peerURLs)))
        _ = try Self.body(of: response, success: 204, failures: [404, 409])
    }

    func remove(_ cluster: V2Cluster) async throws(V2Failure) {
        let response = try await cluster.send(
            V2HTTPRequest(method: "DELETE", path: Bytes("\(Self.path)/\(id)")))
        if response.status != 410 { _ = try Self.body(of: response, success: 204) }
    }

    private static func json(_ peerURLs: [String]) -> String {
        let urls: OutputText = "{\"peerURLs\":\(json: peerURLs, { "\(json: $0)" })}"
        return String(decoding: urls.bytes, as: UTF8.self)
    }

    /// Returns the JSON body of a response, and throws unless its status is `success`.
    ///
    /// - Parameter failures: the error statuses whose body has a message.
    private static func body(
        of response: HTTPClientResponse, success: Int = 200, failures: [Int] = []
    ) throws(V2Failure) -> JSONValue {
        if response.status == success { return response.json ?? .null }
        guard failures.contains(response.status) else {
            throw V2Failure(message: "unexpected status code \(response.status)")
        }
        throw V2Failure(message: response.json?["message"]?.text ?? "")
    }
}
