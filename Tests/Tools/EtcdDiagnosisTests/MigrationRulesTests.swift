//  The rules of `diagnose` for members that have diverged, or may diverge.

import EtcdProto
import TestSupport
import Testing

@testable import EtcdDiagnosis

@Suite("Diagnosis of a migration", .oneAtATime)
struct MigrationRulesTests {
    @Test(
        "a different revision is a problem, unless the member lags or its revision is changing",
        arguments: ["etcd_debugging_auth_revision", "etcd_debugging_mvcc_current_revision"])
    func revisions(metric: String) {
        func page(_ revision: Int, applied: Int = 50) -> String {
            """
            etcd_server_proposals_committed_total \(applied)
            etcd_server_proposals_applied_total \(applied)
            \(metric) \(revision)
            """
        }
        func evidence(ofThird latest: String, earlier: String) -> [String] {
            var measured = Measurements.healthy()
            for place in 0..<2 { measured.setMetrics(place, page(9), earlier: page(9)) }
            measured.setMetrics(2, latest, earlier: earlier)
            return Diagnosis.contents(measured).map(\.evidence)
        }
        #expect(
            evidence(ofThird: page(8), earlier: page(8)) == [
                "after the same entries, \(metric) is a 9, b 9, c 8"
            ])
        #expect(evidence(ofThird: page(8, applied: 49), earlier: page(8, applied: 49)).isEmpty)
        #expect(evidence(ofThird: page(10, applied: 51), earlier: page(9)).isEmpty)
    }

    @Test(
        "an older patch release gets a warning if authentication is enabled",
        arguments: [("3.5.29", 1, 1), ("3.5.29", 0, 0), ("3.5.30", 1, 0), ("3.3.27", 1, 1)])
    func olderRelease(release: String, enabled: Int, warnings: Int) {
        var measured = Measurements.healthy()
        measured.setMetrics(0, "etcd_swift_auth_enabled \(enabled)")
        let empty = MetricsReading("")
        measured.members[2].metrics = MemberMetrics(latest: empty, earlier: empty, seconds: 2)
        measured.members[2].status?.version = release
        #expect(
            Diagnosis.findings(in: measured).count { $0.name == "older-permission-checks" }
                == warnings)
    }

    @Test("the revision of etcd 3.3 comes from its responses", arguments: [5_000: 0, 4_999: 1])
    func withoutMetric(revision: Int, problems: Int) {
        var measured = Measurements.healthy()
        let page = "etcd_server_proposals_committed_total 5\netcd_server_proposals_applied_total 5"
        measured.members[2].status?.header?.revision = Int64(revision)
        for place in 0..<3 {
            measured.setMetrics(place, page, earlier: page)
            let header = measured.members[place].status?.header
            measured.members[place].hash?.header = header
        }
        #expect(Diagnosis.contents(measured).count == problems)
    }

    @Test("only the dialled member shows that etcd cannot connect", arguments: [0: 1, 1: 0])
    func oneDirection(earlier: Int, problems: Int) {
        var measured = Measurements.healthy()
        let active = MetricsReading(
            """
            etcd_network_active_peers{Local="1",Remote="2"} 1
            etcd_network_active_peers{Local="1",Remote="3"} 1
            """)
        measured.members[0].metrics = MemberMetrics(latest: active, earlier: active, seconds: 2)
        let name = "etcd_swift_peer_has_connected{member_id=\"1\"}"
        measured.setMetrics(1, "\(name) 0", earlier: "\(name) \(earlier)")
        let summaries = Diagnosis.brokenLinks(measured).map(\.summary)
        #expect(summaries == Array(repeating: "a cannot reach b", count: problems))
    }

    @Test("an unverified entry is a problem while its member exists", arguments: [3: 1, 4: 0])
    func unverified(member: Int, problems: Int) {
        var measured = Measurements.healthy()
        measured.setMetrics(
            0, "etcd_swift_unverified_entry{member_id=\"\(member)\",entry=\"a b\"} 1")
        #expect(Diagnosis.findings(in: measured).count { $0.evidence == "c after a b" } == problems)
    }
}
