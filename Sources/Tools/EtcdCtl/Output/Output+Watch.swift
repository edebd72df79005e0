//  Responses of the Watch service.

import EtcdProto
import EtcdToolSupport

extension Output {
    func show(_ response: WatchResponse) throws(ToolError) {
        // Matches the output of Go's client library, which omits the watch ID.
        var message = response
        message.watchID = 0
        message.cancelReason = ""
        try show(
            message, header: response.header, addSimple: { addSimple(response, to: &$0) },
            addFields: { addFields(response, to: &$0) }, json: { json(response) })
    }

    private func addSimple(_ response: WatchResponse, to text: inout OutputText) {
        for event in response.events {
            text.add(line: "\(event.type.name)")
            if let pair = event.prevKV { addSimple(pair, to: &text) }
            addSimple(event.kv ?? KeyValue(), to: &text)
        }
    }

    private func addFields(_ response: WatchResponse, to text: inout OutputText) {
        for event in response.events {
            text.add(line: "\"Type\" : \(event.type.name)")
            if let pair = event.prevKV { addFields(pair, prefix: "Prev", to: &text) }
            addFields(event.kv ?? KeyValue(), to: &text)
        }
    }

    private func json(_ response: WatchResponse) -> OutputText {
        """
        {"Header":\(json: response.header ?? ResponseHeader()),\
        "Events":\(json: response.events, { "\(json: $0)" }),\
        "CompactRevision":\(response.compactRevision),"Canceled":\(response.canceled),\
        "Created":\(response.created),"CancelReason":\(json: response.cancelReason)}
        """
    }
}
