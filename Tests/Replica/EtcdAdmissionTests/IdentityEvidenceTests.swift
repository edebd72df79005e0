//  Decides whether a process really is the member whose data directory it has.

import EtcdMembership
import Raft
import TestSupport
import Testing

@testable import EtcdAdmission

@Suite("Identity of a process", .oneAtATime)
struct IdentityEvidenceTests {
    private let local = Member(id: 1, peerURLs: ["x", "y"], name: "a")
    private let peer = Member(id: 2, peerURLs: ["z"], name: "b")

    private func evidence(_ name: String, at url: String, listed: [Member]?) -> IdentityEvidence {
        IdentityEvidence(local: local, listed: listed, name: name, advertised: [url])
    }

    @Test("a response takes precedence over the settings", arguments: ["a", "copy"])
    func responses(_ name: String) {
        var found = evidence(name, at: "new", listed: [local, peer])
        found.isThisProcess["x"] = true
        #expect(found.decision == .confirmed)
        found.isThisProcess["y"] = false
        #expect(found.decision == .copy(of: "y"))
    }

    @Test("without a response, the name or a peer URL suffices, unless the member runs elsewhere")
    func noResponse() {
        for listed in [[local, peer], nil] {
            #expect(evidence("copy", at: "y", listed: listed).decision == .assumed)
            #expect(evidence("copy", at: "new", listed: listed).decision == .foreign)
            var found = evidence("a", at: "new", listed: listed)
            #expect(found.decision == .assumed)
            found.isHeard = true
            #expect(found.decision == .heard)
        }
    }

    @Test("a member that its peers do not list starts, and learns from them that it was removed")
    func removed() {
        let successor = Member(id: 3, peerURLs: local.peerURLs)
        let found = evidence("other", at: "new", listed: [peer, successor])
        #expect(found.urls == ["x", "y"] && found.decision == .assumed)
    }

    @Test("the member may be at its old or new URL, but not at that of another member")
    func urls() {
        let moved = Member(id: 1, peerURLs: ["new"])
        #expect(evidence("a", at: "x", listed: nil).urls == ["x", "y"])
        #expect(evidence("a", at: "x", listed: [local]).urls == ["x", "y"])
        let successor = Member(id: 3, peerURLs: ["x"])
        #expect(evidence("a", at: "x", listed: [moved, successor]).urls == ["new", "y"])
    }
}
