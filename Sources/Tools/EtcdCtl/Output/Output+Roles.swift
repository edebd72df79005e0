//  The permissions of a role.

import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Output {
    func show(_ response: AuthRoleGetResponse, role: String) throws(ToolError) {
        try show(
            response, header: response.header,
            simple: {
                let all: [OutputText] = ["[, <open ended>"]
                let hasAll = role == "root" && response.perm.isEmpty
                func keys(_ kind: Permission.Kind) -> OutputText {
                    let permissions = response.perm.filter {
                        $0.permType == kind || $0.permType == .readwrite
                    }
                    let lines = hasAll ? all : permissions.map(Output.keys)
                    return "\(lines.map { "\t\($0)\n" }, separator: "")"
                }
                return "Role \(role)\nKV Read:\n\(keys(.read))KV Write:\n\(keys(.write))"
            },
            fields: {
                let permissions: [OutputText] = response.perm.map {
                    """
                    "PermType" :  \($0.permType.name)
                    "Key" : \(quoted: $0.key)
                    "RangeEnd" : \(quoted: $0.rangeEnd)

                    """
                }
                return "\(permissions, separator: "")"
            })
    }

    private static func keys(_ permission: Permission) -> OutputText {
        if permission.rangeEnd.isEmpty { return "\(permission.key)" }
        let isPrefix =
            !permission.key.isEmpty
            && RangeEnd.of(prefix: permission.key) == permission.rangeEnd
        let range = range(permission.key, permission.rangeEnd)
        return isPrefix ? "\(range) (prefix \(permission.key))" : range
    }

    /// A range of keys in the format `simple`.
    static func range(_ key: Bytes, _ end: Bytes) -> OutputText {
        end == RangeEnd.unbounded ? "[\(key), <open ended>" : "[\(key), \(end))"
    }
}
