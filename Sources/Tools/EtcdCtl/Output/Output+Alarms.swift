//  Responses about alarms.

import EtcdProto
import EtcdToolSupport

extension Output {
    func show(_ response: AlarmResponse) throws(ToolError) {
        try show(
            response, header: response.header,
            simple: {
                // Protobuf's text format.
                "\(response.alarms.map(Output.text), separator: "")"
            },
            fields: {
                let alarms: [OutputText] = response.alarms.map {
                    "\"MemberID\" : \(id($0.memberID))\n\"AlarmType\" : \($0.alarm.name)\n\n"
                }
                return "\(alarms, separator: "")"
            })
    }

    private static func text(_ alarm: AlarmMember) -> OutputText {
        var parts: [OutputText] = []
        if alarm.memberID != 0 { parts.append("memberID:\(alarm.memberID)") }
        if alarm.alarm != .none { parts.append("alarm:\(alarm.alarm.name)") }
        return "\(parts, separator: "  ")\n"
    }
}
