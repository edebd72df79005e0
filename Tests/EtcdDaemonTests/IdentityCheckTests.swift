//  The decision whether a process is the member whose data it has.

import EtcdMembership
import Raft
import TestSupport
import Testing

@testable import EtcdDaemon

@Suite("Identity of a process", .oneAtATime)
struct IdentityCheckTests {
    private func decision(
        _ occupants: [String: IdentityCheck.Occupant], isAddressed: Bool = false, isClaimed: Bool
    ) -> IdentityCheck.Decision {
        IdentityCheck.Decision(urls: ["x", "y"], occupants: occupants, isAddressed: isAddressed) {
            isClaimed
        }
    }

    @Test("a peer's request confirms the identity, unless another process responds")
    func addressed() {
        #expect(decision([:], isAddressed: true, isClaimed: false) == .confirmed)
        let both = decision(["y": .otherProcess], isAddressed: true, isClaimed: true)
        #expect(both == .copy(of: "y"))
    }

    @Test("a response takes precedence over the settings", arguments: [true, false])
    func responses(_ isClaimed: Bool) {
        #expect(decision(["y": .thisProcess], isClaimed: isClaimed) == .confirmed)
        let both = decision(["x": .thisProcess, "y": .otherProcess], isClaimed: isClaimed)
        #expect(both == .copy(of: "y"))
    }

    @Test("without a response, the settings decide")
    func silence() {
        #expect(decision([:], isClaimed: true) == .assumed)
        #expect(decision([:], isClaimed: false) == .elsewhere(["x", "y"]))
    }

    @Test("the member may be at its old or new URL, but not at that of another member")
    func urls() {
        let local = Member(id: 1, peerURLs: ["old"])
        let moved = Member(id: 1, peerURLs: ["new"])
        #expect(IdentityCheck.peerURLs(of: local, current: []) == ["old"])
        #expect(IdentityCheck.peerURLs(of: local, current: [local]) == ["old"])
        #expect(IdentityCheck.peerURLs(of: local, current: [moved]) == ["new", "old"])
        let successor = Member(id: 2, peerURLs: ["old"])
        #expect(IdentityCheck.peerURLs(of: local, current: [moved, successor]) == ["new"])
    }
}
