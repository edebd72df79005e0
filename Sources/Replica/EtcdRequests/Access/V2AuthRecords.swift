//  The paths of the v2 API's users and roles in the tree, and reading them from the local store.

package import EtcdAuth
package import EtcdStateMachine
package import RuntimeCore

package enum V2AuthRecords {
    package static let directory = Bytes("/2")
    package static let users = Bytes("/2/users")
    package static let roles = Bytes("/2/roles")
    package static let enabled = Bytes("/2/enabled")

    package static func path(ofUser name: Bytes) -> Bytes {
        Bytes(users.array + [0x2F] + name.array)
    }
    package static func path(ofRole name: Bytes) -> Bytes {
        Bytes(roles.array + [0x2F] + name.array)
    }

    /// Returns the user of this name, or `nil` if there is no valid record.
    package static func user(_ name: Bytes, in v2State: V2State) -> V2User? {
        guard isName(name), let record = v2State.peek(path(ofUser: name)) else { return nil }
        return try? V2User(record: record)
    }

    package static func role(_ name: Bytes, in v2State: V2State) -> V2Role? {
        if name == V2Role.root { return V2Role.rootRole }
        guard isName(name), let record = v2State.peek(path(ofRole: name)) else { return nil }
        return try? V2Role(record: record)
    }

    /// Returns the user of this name if it has the role root.
    package static func administrator(_ name: Bytes, in v2State: V2State) -> V2User? {
        user(name, in: v2State).flatMap { $0.distinctRoles.contains(V2Role.root) ? $0 : nil }
    }

    /// Returns whether `name` is a single path component. Names come from headers and records, and
    /// must not lead to other paths of the tree.
    private static func isName(_ name: Bytes) -> Bool {
        !name.isEmpty && !name.array.contains(0x2F) && name != Bytes(".") && name != Bytes("..")
    }
}
