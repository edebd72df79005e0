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
            message, header: response.header, simple: { simple(response) },
            fields: { fields(response) }, json: { json(response) })
    }

    private func simple(_ response: WatchResponse) -> OutputText {
        var text = OutputText()
        for event in response.events {
            text.add(line: "\(event.type.name)")
            if let pair = event.prevKV { text.add(simple(pair)) }
            text.add(simple(event.kv ?? KeyValue()))
        }
        return text
    }

    private func fields(_ response: WatchResponse) -> OutputText {
        var text = OutputText()
        for event in response.events {
            text.add(line: "\"Type\" : \(event.type.name)")
            if let pair = event.prevKV { text.add(fields(pair, prefix: "Prev")) }
            text.add(fields(event.kv ?? KeyValue()))
        }
        return text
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
