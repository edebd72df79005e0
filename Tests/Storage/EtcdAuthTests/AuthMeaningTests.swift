//  The order of permissions, and the checksum of users and roles that members compare.

import EtcdBackend
import EtcdProto
import Protobuf
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAuth

@Suite("The meaning of users and roles", .oneAtATime)
struct AuthMeaningTests {
    // The checksums are those of the same steps with `sort.Sort` of Go 1.26.
    @Test(
        "permissions with the same key get the order of etcd",
        arguments: [20: 1_875_641_454, 30: 1_897_345_858, 60: 3_051_899_730] as [UInt32: UInt32])
    func order(keys: UInt32, checksum: UInt32) {
        var (random, orders): (UInt32, [UInt8]) = (1, [])
        for _ in 0..<40 {
            var role: [Permission] = []
            for number: UInt8 in 0..<60 {
                random = random &* 1_664_525 &+ 1_013_904_223
                let key = Bytes([UInt8((random >> 16) % keys)])
                role.addInOrderOfEtcd(
                    Permission(permType: .read, key: key, rangeEnd: Bytes([number])))
                orders += role.map { $0.rangeEnd[0] }
            }
        }
        #expect(CRC32C.checksum(Bytes(orders)) == checksum)
    }

    @Test("the checksum ignores the order and the repetitions of permissions", arguments: 1...5)
    func spelling(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let grants = (0..<14).map { number in
            (
                random.oneIn(2) ? Permission.Kind.read : .readwrite, "k\(number / 2)",
                number % 2 == 0 ? "" : "z"
            )
        }
        let sums = try [grants, (grants + grants).shuffled(using: &random)].map { order in
            let fixture = try AuthFixture()
            try fixture.enable()
            for (kind, key, end) in order { try fixture.grant(kind, key, end) }
            return fixture.auth.meaningChecksum
        }
        #expect(sums[0] == sums[1])
    }

    @Test("names that are not UTF-8 keep their bytes in the database and in the archive")
    func exactNames() throws {
        let fixture = try AuthFixture()
        let (auth, backend) = (fixture.auth, fixture.backend)
        for name in [Bytes([0x6D, 0xFC]), Bytes([0x6D, 0xF6]), Bytes("\u{10FEFC}")] {
            var (fields, entry): ([UInt8], [UInt8]) = ([], [])
            fields.appendField(1, name)
            fields.appendField(2, "password")
            entry.appendField(1_100, Bytes(fields))
            let archived = try InternalRaftRequest(decoding: auth.withoutCredentials(Bytes(entry)))
            guard case .authUserAdd(let add) = archived.kind else { return #expect(Bool(false)) }
            try auth.addUser(add, in: backend)
            try auth.addRole(add.name, in: backend)
            try auth.grantRole(
                AuthUserGrantRoleRequest(user: add.name, role: add.name), in: backend)
            let stored = try User(decodingStored: #require(backend.get(AuthStore.users, key: name)))
            #expect(stored.roles.map { ExactText.bytes($0) } == [name] && add.password.isEmpty)
        }
        let restarted = AuthStore(bcryptCost: 4)
        try restarted.recover(from: backend)
        #expect(restarted.meaningChecksum == auth.meaningChecksum && auth.roleNames.count == 3)
    }

    @Test("the checksum changes with each user, role and access")
    func meaning() throws {
        let fixture = try AuthFixture()
        let (auth, backend) = (fixture.auth, fixture.backend)
        let steps: [() throws -> Void] = [
            {}, fixture.enable, { try fixture.grant(.read, "a", "") },
            { try fixture.grant(.write, "a", "") }, { try fixture.grant(.readwrite, "a", "") },
            { try fixture.grant(.read, "a", "b") }, { try auth.addRole("s", in: backend) },
            { try auth.grantRole(AuthUserGrantRoleRequest(user: "u", role: "s"), in: backend) },
            { try auth.deleteUser("u", in: backend) },
        ]
        let sums = try steps.map { step in
            try step()
            return auth.meaningChecksum
        }
        #expect(Set(sums).count == steps.count)
    }
}
