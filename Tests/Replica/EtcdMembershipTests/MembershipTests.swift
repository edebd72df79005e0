//  IDs compared with known ones, the rules for changes as tables, and the cluster version.

import EtcdMembership
import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite("Member and cluster IDs", .oneAtATime)
struct IdentityTests {
    @Test(
        "member IDs depend on address and token",
        arguments: [
            ("http://localhost:2380", 0x8e9e_05c5_2164_694d),
            ("http://192.168.7.168:2380", 0x1a66_1f2b_9997_ba39),
            ("http://192.167.0.168:2380", 0x43a1_2a00_4e5d_b5da),
            ("http://192.167.0.170:2480", 0x6d0a_bb56_999e_c8a6),
            ("http://192.167.0.172:2580", 0xbe0b_d15a_5e2c_8f47),
        ] as [(String, UInt64)])
    func memberID(_ url: String, _ id: UInt64) {
        let member = Member(name: "x", peerURLs: [url], token: "etcd-cluster", addedAt: nil)
        #expect(member.id == MemberID(id))
    }

    @Test("cluster IDs depend on the initial members, in any order")
    func cluster() {
        #expect(clusterID(of: [0x8e9e_05c5_2164_694d]) == 0xcdf8_1819_4e3a_8c32)
        let three: [MemberID] = [
            0xbe0b_d15a_5e2c_8f47, 0x43a1_2a00_4e5d_b5da, 0x6d0a_bb56_999e_c8a6,
        ]
        #expect(clusterID(of: three) == 0x496a_c22d_c550_e3cd)
    }

    @Test("the time of an addition changes the ID for an address")
    func addedLater() {
        let urls = ["http://10.0.0.1:2380"]
        let first = Member(
            name: "", peerURLs: urls, token: "", addedAt: WallTime(unixNanoseconds: 1_000_000_000))
        let second = Member(
            name: "", peerURLs: urls, token: "", addedAt: WallTime(unixNanoseconds: 2_000_000_000))
        #expect(first.id != second.id)
    }
}

@Suite("Membership changes", .oneAtATime)
struct ClusterTests {
    private let cluster = Cluster(
        members: [
            Member(id: 1, peerURLs: ["http://a:1"], name: "a"),
            Member(id: 2, peerURLs: ["http://b:1"], isLearner: true),
        ], removed: [9])

    private func rejection(_ change: ConfChange, urls: [String] = [], promotes: Bool = false)
        -> MembershipError?
    {
        let list = urls.map { "\"\($0)\"" }.joined(separator: ",")
        let json =
            "{\"id\":\(change.node.rawValue),\"peerURLs\":[\(list)],\"isPromote\":\(promotes)}"
        do throws(MembershipError) {
            let context = try? ConfChangeContext(json: Bytes(json))
            try cluster.validate(change, context: context, maxLearners: 1)
            return nil
        } catch {
            return error
        }
    }

    @Test("the limit of learners is that of the proposer, whatever the local one is")
    func limitOfProposer() throws {
        var learner = Member(id: 3, peerURLs: ["http://c:1"])
        learner.isLearner = true
        let change = ConfChange(id: 0, kind: .addLearnerNode, node: learner.id)
        func context(_ limit: Int) throws -> ConfChangeContext {
            try ConfChangeContext(
                json: Bytes(ConfChangeContext.additionJSON(of: learner, maxLearners: limit)))
        }
        #expect(try context(1).member == learner)
        #expect(throws: MembershipError.tooManyLearners) {
            try cluster.validate(change, context: try context(1), maxLearners: 5)
        }
        try cluster.validate(change, context: try context(2), maxLearners: 1)
    }

    @Test("invalid changes are rejected, and valid ones accepted")
    func table() {
        func change(_ kind: ConfChange.Kind, _ node: MemberID) -> ConfChange {
            ConfChange(id: 0, kind: kind, node: node)
        }
        #expect(rejection(change(.addNode, 3), urls: ["http://c:1"]) == nil)
        #expect(rejection(change(.addNode, 9), urls: ["http://c:1"]) == .removed(9))
        #expect(rejection(change(.addNode, 1), urls: ["http://c:1"]) == .exists(1))
        #expect(rejection(change(.addNode, 3), urls: ["http://a:1"]) == .peerURLExists)
        #expect(rejection(change(.addLearnerNode, 3), urls: ["http://c:1"]) == .tooManyLearners)
        #expect(rejection(change(.addNode, 2), promotes: true) == nil)
        #expect(rejection(change(.addNode, 1), promotes: true) == .notLearner(1))
        #expect(rejection(change(.addNode, 3), promotes: true) == .unknown(3))
        #expect(rejection(change(.removeNode, 1)) == nil)
        #expect(rejection(change(.removeNode, 3)) == .unknown(3))
        #expect(rejection(change(.removeNode, 9)) == .removed(9))
        #expect(rejection(change(.updateNode, 1), urls: ["http://a:1"]) == nil)
        #expect(rejection(change(.updateNode, 1), urls: ["http://b:1"]) == .peerURLExists)
        #expect(rejection(change(.updateNode, 3), urls: ["http://c:1"]) == .unknown(3))
    }

    @Test("member JSON is decoded, with and without its optional fields")
    func json() throws {
        let full = Member(
            id: 0xFFFF_FFFF_FFFF_FFFE, peerURLs: ["http://a:1", "http://b:1"], isLearner: true,
            name: "n\"1", clientURLs: ["http://c:1"])
        #expect(
            Bytes(full.json()).text
                == #"{"id":18446744073709551614,"peerURLs":["http://a:1","http://b:1"],"#
                + #""isLearner":true,"name":"n\"1","clientURLs":["http://c:1"]}"#)
        #expect(try Member(json: Bytes(full.json())) == full)
        let bare = Member(id: 1, peerURLs: ["http://a:1"])
        #expect(Bytes(bare.json()).text == #"{"id":1,"peerURLs":["http://a:1"]}"#)
        #expect(try parseMemberList(Bytes(memberListJSON([bare, full]))) == [bare, full])
        #expect(throws: MemberFormatError.self) { try Member(json: Bytes("{}")) }
        #expect(throws: MemberFormatError.self) { try Member(json: Bytes("nonsense")) }
    }

    @Test("--initial-cluster of a joining member must match the running members")
    func formation() throws {
        let configured = ClusterFormation.initialMembers(
            [("x", "http://b:1"), ("y", "http://a:1")], token: "t")
        let running = [
            Member(id: 5, peerURLs: ["http://a:1"], name: "a"),
            Member(id: 6, peerURLs: ["http://b:1"]),
        ]
        let matched = try ClusterFormation.match(configured: configured, running: running)
        #expect(matched.map(\.name) == ["y", "x"])
        #expect(matched.map(\.id) == [5, 6])
        #expect(throws: FormationError.self) {
            try ClusterFormation.match(configured: configured, running: [running[0]])
        }
        let moved = [running[0], Member(id: 6, peerURLs: ["http://elsewhere:1"])]
        #expect(throws: FormationError.self) {
            try ClusterFormation.match(configured: configured, running: moved)
        }
    }
}

@Suite("Cluster version", .oneAtATime)
struct VersionTests {
    private func versions(_ texts: [String?]) -> [SemanticVersion?] {
        texts.map { $0.flatMap { SemanticVersion($0) } }
    }

    /// Returns the proposed version, followed by `, v2` in the form for releases before 3.5.
    private func proposed(
        _ current: String?, _ servers: [String?], target: String? = nil,
        limit: SemanticVersion? = nil
    ) throws -> String? {
        let proposal = try Cluster(version: current).versionToPropose(
            servers: versions(servers),
            downgradeTarget: target.flatMap { SemanticVersion($0) }, limit: limit)
        return proposal.map { "\($0.version)" + ($0.isForOldMembers ? ", v2" : "") }
    }

    @Test("is the lowest version of all members, and only increases")
    func table() throws {
        #expect(try proposed(nil, ["3.7.1", "3.6.14"]) == "3.6.0")
        #expect(try proposed(nil, ["3.7.1", "3.4.23"]) == "3.4.0, v2")
        #expect(try proposed("3.3.0", ["3.7.1", "3.4.23"]) == "3.4.0, v2")
        #expect(try proposed("3.4.0", ["3.7.1", "3.5.1"]) == "3.5.0")
        #expect(try proposed("3.4.0", ["3.7.1", "3.7.0"]) == "3.7.0")
        #expect(try proposed("3.5.0", ["3.7.1", "3.4.23"]) == nil)
        #expect(try proposed("3.5.0", ["3.7.1", nil]) == nil)
        #expect(try proposed("3.5.0", ["4.0.0", "4.0.0"]) == nil)
    }

    @Test("is not raised above a held version")
    func held() throws {
        let servers = ["3.7.1", "3.7.1"]
        #expect(try proposed("3.5.0", servers, limit: .etcd35) == nil)
        #expect(try proposed("3.5.0", servers, limit: .etcd36) == "3.6.0")
        #expect(try proposed("3.7.0", servers, target: "3.6.0", limit: .etcd37) == "3.6.0")
    }

    @Test("is 3.0 if a member of a new cluster does not respond")
    func firstVersion() throws {
        #expect(try proposed(nil, ["3.7.1", nil]) == "3.0.0, v2")
        #expect(try proposed(nil, ["3.7.1", "3.4.23", nil]) == "3.0.0, v2")
        #expect(try proposed("3.0.0", ["3.7.1", nil]) == nil)
    }

    @Test("becomes the target of a downgrade at once, one minor version lower")
    func downgrade() throws {
        let servers = ["3.7.1", "3.7.0"]
        #expect(try proposed("3.7.0", servers, target: "3.6.0") == "3.6.0")
        #expect(try proposed("3.7.0", servers + [nil], target: "3.6.0") == nil)
        // Until the last member has been replaced, and until the downgrade ends.
        #expect(try proposed("3.6.0", servers, target: "3.6.0") == nil)
        #expect(try proposed("3.6.0", ["3.7.1", "3.6.14"], target: "3.6.0") == nil)
        #expect(try proposed("3.6.0", servers) == "3.7.0")
    }

    @Test(
        "an invalid target prevents every change",
        arguments: [("3.7.0", "3.5.0"), ("3.6.0", "3.5.0"), ("4.7.0", "3.6.0")])
    func invalidDowngrade(_ current: String, _ target: String) {
        #expect(throws: InvalidDowngradeTarget.self) {
            try proposed(current, ["3.7.1", "3.7.1"], target: target)
        }
    }

    @Test("a downgrade is complete when all members run its target")
    func downgradeEnds() {
        let target = SemanticVersion.etcd36
        #expect(target.isRun(by: versions(["3.6.14", "3.6.0", "3.6.1"])))
        #expect(!target.isRun(by: versions(["3.6.14", "3.7.1", "3.6.1"])))
        #expect(!target.isRun(by: versions(["3.6.14", nil, "3.6.1"])))
    }

    @Test("a member can join clusters up to its own version, but not during a downgrade to it")
    func joinableClusters() {
        let own = SemanticVersion(major: 3, minor: 6, patch: 14)
        let usual = own.joinableClusters(isDowngrading: false)
        #expect(versions(["3.0.0", "3.5.0", "3.6.0"]).allSatisfy { usual.contains($0!) })
        #expect(versions(["2.3.0", "3.7.0"]).allSatisfy { !usual.contains($0!) })
        #expect(own.joinableClusters(isDowngrading: true) == .etcd37 ... .etcd37)
    }
}
