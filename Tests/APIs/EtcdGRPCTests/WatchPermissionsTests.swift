//  What a watch stream retains to check the permissions of its client.

import EtcdMVCC
import EtcdRequestDispatch
import EtcdRequests
import LoneMember
import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Watch permissions", .oneAtATime)
struct WatchPermissionsTests {
    @Test("the keys of a watcher are kept exactly")
    func keepsKeys() {
        var random = RandomSource(seed: 1)
        let texts =
            [Bytes.empty, .empty, Bytes("a"), .empty] + (0..<99).map { _ in random.mixedText() }
        for (key, end) in zip(texts, texts.dropFirst()) {
            #expect(WatchedKeys(NamedKeys(key, rangeEnd: end)).range == (key, end))
        }
    }

    @Test("a stream retains no memory for requests that have their responses")
    func releasesRequests() throws {
        let fixture = try ServiceFixture()
        let handler = fixture.member.handler
        var permissions = WatchPermissions()
        let idle = permissions.requested.capacity
        let responses = (0..<Int64(100)).map { WatchDelivery.created(id: $0, revision: 1) }
        for _ in responses { permissions.requested(NamedKeys(Bytes("a")), handler, CallContext()) }

        _ = permissions.revocation(before: Array(responses[..<64]), handler)
        #expect(permissions.requested.count == 36)
        _ = permissions.revocation(before: Array(responses[64...]), handler)
        #expect(permissions.requested.capacity == idle)
    }
}
