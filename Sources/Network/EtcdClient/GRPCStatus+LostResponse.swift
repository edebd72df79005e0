//  The status of a write whose response is too large to arrive.

package import EtcdNet

extension GRPCStatus {
    private static let lostResponseText =
        "the write may have been applied, but its response is too large"

    /// This error of a response's size, as it is reported for a write. Clients take an error of
    /// size for a rejection, and some retry after RESOURCE_EXHAUSTED or UNAVAILABLE.
    package var asLostResponse: GRPCStatus {
        let sizes = message.firstIndex(of: "(").map { " " + message[$0...] } ?? ""
        return GRPCStatus(.unknown, Self.lostResponseText + sizes + "; check before you retry")
    }

    package var isLostResponse: Bool { message.hasPrefix(Self.lostResponseText) }

    /// Returns whether a server reports that a response was too large. etcd's proxy has the same
    /// text for requests and responses, so only the size tells them apart. Its namespace makes a
    /// request somewhat longer.
    func concernsResponse(toRequestOf bytes: Int) -> Bool {
        guard code == .resourceExhausted else { return false }
        if message.hasPrefix("grpc: trying to send message larger than max") { return true }
        guard let text = message.firstRange(of: "received message larger than max ("),
            let size = Int(message[text.upperBound...].prefix(while: \.isNumber))
        else { return false }
        return !(bytes...bytes + 1_024).contains(size)
    }
}
