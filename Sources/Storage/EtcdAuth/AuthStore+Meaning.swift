//  What users and roles permit, whichever way a release of etcd has spelled their records.

package import EtcdProto
import Protobuf
import RuntimeCore

extension AuthStore {
    /// A checksum of the users with their roles, and of the access that each role gives to each
    /// range.
    ///
    /// It omits what differs among healthy members: the salts of passwords, the options of users,
    /// and the order and the repetitions of permissions. The role root permits everything anyway.
    package var meaningChecksum: UInt32 {
        /// Returns the checksum of one fact. The facts are added up, so their order does not count.
        func checksum(_ kind: Int, _ words: Bytes...) -> UInt32 {
            var fact: [UInt8] = []
            for word in words { fact.appendField(kind, word) }
            return CRC32C.checksum(Bytes(fact))
        }
        return state.read { state in
            var sum: UInt32 = 0
            for (name, user) in state.users {
                sum &+= checksum(1, name)
                for role in Set(user.roles.map { ExactText.bytes($0) }) {
                    sum &+= checksum(2, name, role)
                }
            }
            for (name, role) in state.roles {
                sum &+= checksum(3, name)
                var facts: Set<UInt32> = []
                for each in role.keyPermission where name != Self.rootKey {
                    if each.allows(.read) {
                        facts.insert(checksum(4, name, each.key, each.rangeEnd))
                    }
                    if each.allows(.write) {
                        facts.insert(checksum(5, name, each.key, each.rangeEnd))
                    }
                }
                sum = facts.reduce(sum, &+)
            }
            return sum
        }
    }

    /// Returns whether the access after a grant depends on the order of the role's permissions, in
    /// which members may differ.
    ///
    /// A grant replaces only the first permission with its key, and is otherwise added. That
    /// matters if it takes access away, and the key has several permissions. All releases of Go
    /// keep up to six permissions in the same order.
    package func dependsOnOrder(_ request: AuthRoleGrantPermissionRequest) -> Bool {
        let all: [Permission] = state.read { $0.roles[Bytes(request.name)]?.keyPermission ?? [] }
        guard let new = request.perm, Self.holdsKeys(new), all.count > 6 else { return false }
        let sameKey: [Permission] = all.filter { $0.key == new.key }
        return sameKey.count > 1
            && sameKey.contains { $0.rangeEnd == new.rangeEnd && !new.allows($0.permType) }
    }
}

extension Permission {
    func allows(_ kind: Kind) -> Bool { permType == kind || permType == .readwrite }
}
