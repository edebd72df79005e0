//  What the hook of the Helm chart accepts, waits for and refuses.

import EtcdProto
import TestSupport
import Testing

@testable import EtcdHelmHook

extension PodSettings {
    fileprivate static func standard(_ checksum: String = "first", scheme: String = "https")
        -> PodSettings
    {
        PodSettings(
            checksum: checksum,
            variables: [
                "ETCD_INITIAL_ADVERTISE_PEER_URLS": "\(scheme)://$(ETCD_NAME).domain:2380",
                "ETCD_DATA_DIR": "/var/lib/etcd/data",
            ], peerSecret: scheme == "https" ? "generated" : nil)
    }
}

extension ReleaseChange {
    /// A release with `size` pods, and a change of nothing but its size.
    fileprivate static func running(
        _ size: Int, to wanted: Int? = nil, down: [Int] = [], scheme: String = "https"
    )
        -> ReleaseChange
    {
        let set = MemberSet(name: "etcd", size: size, template: .standard(scheme: scheme))
        var change = ReleaseChange(target: set, sets: [set])
        change.target.size = wanted ?? size
        change.pods = (0..<size).map {
            Pod(owner: "etcd", number: $0, isReady: !down.contains($0), settings: set.template)
        }
        change.claims = (0..<size).map { Claim(name: "data-etcd-\($0)") }
        return change
    }

    fileprivate var restartingAll: ReleaseChange {
        var change = self
        change.target.template.checksum = "second"
        return change
    }

    fileprivate var objection: Objection? {
        do {
            try checkIdentity()
            try checkQuorum()
            return nil
        } catch {
            return error
        }
    }

    fileprivate func objects(_ kind: Objection.Kind, _ text: String) -> Bool {
        objection?.kind == kind && objection?.reason.contains(text) == true
    }
}

@Suite(.oneAtATime)
struct ReleaseChangeTests {
    @Test(
        "accepts an installation, and any size and update of a healthy cluster",
        arguments: [1, 2, 3, 5])
    func healthy(size: Int) {
        #expect(ReleaseChange(target: ReleaseChange.running(size).target).objection == nil)
        for wanted in 1...5 {
            #expect(ReleaseChange.running(size, to: wanted).restartingAll.objection == nil)
        }
    }

    @Test("refuses another name, also for pods that have lost their StatefulSet")
    func name() {
        var change = ReleaseChange.running(3)
        change.target.name = "other"
        #expect(change.objects(.final, "fullnameOverride=etcd"))
        change.sets = []
        #expect(change.objects(.final, "fullnameOverride=etcd"))
    }

    @Test("refuses other peer URLs, unless no member works with the present ones")
    func addresses() {
        var change = ReleaseChange.running(3, scheme: "http")
        change.target.template = .standard("second")
        #expect(change.objects(.final, "tls.peerAuto=false"))
        change.pods = ReleaseChange.running(3, down: [0, 1, 2], scheme: "http").pods
        #expect(change.objection == nil)
    }

    @Test("accepts reverting an update that is stuck at its first pod")
    func stuckUpdate() {
        var change = ReleaseChange.running(3, down: [2], scheme: "http")
        change.sets[0].template = .standard("second")
        change.pods[2].settings = .standard("second")
        #expect(change.objection == nil && change.podsWithOtherCertificate.isEmpty)
        #expect(change.restartingAll.objection == nil)
    }

    @Test("refuses another data directory, also while no member runs")
    func directory() {
        var change = ReleaseChange.running(1, down: [0])
        change.target.template.variables["ETCD_DATA_DIR"] = "/var/lib/etcd"
        #expect(change.objects(.final, "ETCD_DATA_DIR cannot change"))
    }

    @Test("refuses a mount over the data, and other claims")
    func volumes() {
        var change = ReleaseChange.running(1)
        change.target.template.dataMounts = ["other/:/var/lib/etcd/data/"]
        #expect(change.objects(.final, "the mounts at the data directory"))
        change.sets[0].claims = "small"
        change.target.claims = "large"
        #expect(change.objects(.final, "kubernetes.md#grow-the-volumes"))
    }

    @Test(
        "does not grow together with a change that keeps new members from joining",
        arguments: ["ETCD_ADVERTISE_CLIENT_URLS", "ETCD_JOIN_USER"])
    func growth(variable: String) {
        for wanted in [1, 3] {
            var change = ReleaseChange.running(1, to: wanted)
            change.target.template.variables[variable] = "other"
            #expect(change.objects(.final, "could not join") == (wanted == 3))
        }
    }

    @Test("does not shrink to two members while an update is stuck")
    func shrinkDuringStuckUpdate() {
        var change = ReleaseChange.running(3, to: 2, down: [2]).restartingAll
        #expect(change.objection == nil)
        change.pods[2].settings = change.target.template
        #expect(change.objects(.temporary, "etcd-2 does not become ready"))
    }

    @Test("restarts the pods of removed members only if they stay")
    func removedPods() {
        var change = ReleaseChange.running(3, to: 2, down: [1, 2])
        #expect(change.removedPods.isEmpty)
        for number in [1, 2] { change.pods[number].isRemoved = true }
        #expect(change.removedPods.map(\.name) == ["etcd-1"])
    }

    @Test("tries another peer certificate on the ready pods, unless one member remains")
    func certificate() {
        for (size, wanted, tried) in [(3, 3, [0, 2]), (1, 3, [0]), (3, 1, [])] {
            var change = ReleaseChange.running(size, to: wanted, down: [1])
            #expect(change.podsWithOtherCertificate.isEmpty)
            change.target.template.peerSecret = "own"
            #expect(change.podsWithOtherCertificate.map(\.number) == tried)
        }
    }

    @Test("generates no certificate for the volumes of another chart")
    func foreignClaims() {
        var change = ReleaseChange(target: ReleaseChange.running(3).target, needsCertificate: true)
        change.claims = [Claim(name: "data-etcd-0")]
        #expect(change.objection == nil)
        change.claims[0].isForeign = true
        #expect(change.objects(.final, "tls.peerAuto=false"))
        change.needsCertificate = false
        #expect(change.objection == nil)
    }

    @Test(
        "restarts no pod that the quorum needs",
        arguments: [
            (3, [0], false), (3, [1], false), (3, [2], true), (5, [0], true), (5, [0, 3], false),
            (5, [0, 4], true),
        ])
    func restarts(size: Int, down: [Int], isAccepted: Bool) {
        let change = ReleaseChange.running(size, down: down)
        #expect(change.objection == nil)
        #expect(change.restartingAll.objection?.kind == (isAccepted ? nil : .temporary))
    }

    @Test("waits for an update in progress to finish")
    func updateUnderWay() {
        var change = ReleaseChange.running(3)
        change.sets[0].template.checksum = "second"
        change.pods[2].settings.checksum = "second"
        #expect(change.objects(.precaution, "not yet restarted etcd-1"))
    }

    @Test(
        "restarts pods without volumes only if the other members keep the data",
        arguments: [1, 2, 3])
    func ephemeral(size: Int) {
        var change = ReleaseChange.running(size)
        change.target.template.isEphemeral = true
        #expect(change.objection == nil)
        #expect(change.restartingAll.objects(.final, "without persistence") == (size < 3))
        // A pod also loses its data when it gets its first volume claim.
        change.target.template.isEphemeral = false
        change.pods[0].settings.isEphemeral = true
        #expect(change.restartingAll.objects(.final, "without persistence") == (size < 3))
    }

    @Test("does not shrink a cluster that cannot remove members")
    func shrinkWithoutQuorum() {
        var change = ReleaseChange.running(3, to: 1, down: [0, 1, 2])
        #expect(change.objects(.temporary, "replicaCount=3"))
        // As after `kubectl scale --replicas=0`.
        change.pods = []
        #expect(change.objects(.temporary, "replicaCount=3"))
    }

    @Test("counts pods that have lost their StatefulSet, but not those that are terminating")
    func size() {
        var change = ReleaseChange.running(3, to: 1)
        change.sets = []
        #expect(change.leaving == 1..<3)
        change.pods[2].isTerminating = true
        #expect(change.leaving == 1..<2)
    }

    @Test("restores only into a release without pods and volumes")
    func restore() {
        var change = ReleaseChange.running(3)
        change.target.restore = "token"
        #expect(change.objects(.final, "a revision from after the restore"))
        change.sets = []
        change.pods = []
        #expect(change.objects(.final, "another name"))
        change.sets = [change.target]
        #expect(change.objection == nil)
        change.sets = []
        change.claims = []
        #expect(change.objection == nil)
    }

    @Test("starts restored members only when all are restored, and all of them")
    func afterRestore() {
        var change = ReleaseChange.running(3)
        change.pods = []
        change.sets[0].restore = "token"
        change.restored = ["etcd-0", "etcd-1"]
        #expect(change.objects(.final, "etcd-2-restore has not succeeded"))
        change.restored.insert("etcd-2")
        #expect(change.objection == nil)
        change.target.template = .standard(scheme: "http")
        #expect(change.objects(.final, "could no longer reach each other"))
        change.target.size = 1
        #expect(change.objects(.final, "replicaCount=3"))
    }
}

@Suite(.oneAtATime)
struct ShrinkPlanTests {
    /// Members with the IDs of their pods' numbers, and one outside Kubernetes.
    private func plan(
        _ size: Int, to wanted: Int, members: [Int], learners: [Int] = [], serving: Set<Int>
    )
        -> ShrinkPlan
    {
        let listed = members.map {
            ClusterMember(
                id: UInt64($0), peerURLs: ["https://etcd-\($0).domain:2380"],
                isLearner: learners.contains($0))
        }
        return ShrinkPlan(
            change: .running(size, to: wanted),
            members: listed + [
                ClusterMember(id: 99, name: "etcd-2", peerURLs: ["https://elsewhere:2380"])
            ],
            serving: serving)
    }

    @Test("removes members that are down first, then from the highest number, and no others")
    func order() throws {
        #expect(
            try plan(3, to: 1, members: [0, 1, 2], serving: [0, 1, 2]).nextRemoval()?.member.id == 2
        )
        #expect(
            try plan(3, to: 1, members: [0, 1, 2], serving: [0, 2]).nextRemoval()?.member.id == 1)
        #expect(
            try plan(3, to: 1, members: [0, 1], learners: [1], serving: [0]).nextRemoval()?.member
                .id == 1)
        #expect(try plan(3, to: 1, members: [0], serving: [0]).nextRemoval() == nil)
    }

    @Test("removes no member unless all remaining members serve as voters")
    func staying() {
        let plans = [
            plan(3, to: 1, members: [0, 1, 2], serving: [1, 2]),
            plan(5, to: 3, members: [0, 1, 2, 3, 4], learners: [2], serving: [0, 1, 2, 3, 4]),
            plan(5, to: 3, members: [0, 1, 3, 4], serving: [0, 1, 2, 3, 4]),
        ]
        for plan in plans { #expect(throws: Objection.self) { try plan.nextRemoval() } }
    }
}
