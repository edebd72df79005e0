//  The rules of `diagnose`: measurements in, findings out.

import EtcdDataDirectory
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDiagnosis

@Suite("Diagnosis", .oneAtATime)
struct DiagnosisTests {
    @Test("names each fault, and nothing else", arguments: faults)
    func fault(_ fault: Fault) throws {
        let findings = Diagnosis.findings(in: fault.measured)
        let finding = try #require(findings.first)
        #expect(findings.count == 1, "\(findings)")
        #expect(finding.name == fault.testDescription && finding.severity == fault.severity)
        for part in fault.evidence { #expect(finding.evidence.contains(part), "\(finding)") }
        #expect(!finding.next.isEmpty)
        for command in finding.next where finding.severity != .problem {
            let words = command.text(program: "x", on: .host).split(separator: " ")
            #expect(Set(words).isDisjoint(with: ["recover", "compact", "remove", "revoke"]))
        }
    }

    @Test("every rule has a test case")
    func complete() {
        for (number, rule) in Diagnosis.rules.enumerated() {
            #expect(faults.contains { !rule($0.measured).isEmpty }, "rule \(number)")
        }
    }

    @Test("reports problems first, with commands that can be pasted")
    func order() {
        var measured = Measurements.healthy("a", "b")
        measured.gaps = [.init(subject: "x", reason: "a \"quoted\" reason", next: .shell("x"))]
        measured.alarms = [AlarmMember(memberID: 1, alarm: .corrupt)]
        let report = DiagnosisReport(measured, program: "etcd")
        #expect(report.isHealthy == false)
        #expect(
            report.text.hasPrefix(
                """
                problem: a may have different keys from the other members
                  evidence: alarm CORRUPT
                  next:     etcd ctl endpoint hashkv --cluster

                warning: 2 voters
                """))
        #expect(
            report.json.hasPrefix("{\"healthy\":false,\"findings\":[{\"severity\":\"problem\","))
        #expect(report.json.contains("a \\\"quoted\\\" reason"))
    }

    @Test("waiting members are listed in the order of their situations in the manual")
    func waits() {
        var measured = Measurements.healthy()
        for (place, situation) in [(1, Situation.noMajority), (2, .wrongSettings)] {
            measured.silence(place)
            measured.members[place].wait = MemberWait(.repairing, situation: situation)
        }
        measured.isolate(0)
        let findings = Diagnosis.findings(in: measured)
        #expect(
            findings.map(\.summary) == [
                "c waits to be repaired: the cluster has no quorum, so writes fail",
                "b waits to be repaired: the cluster has no quorum, so writes fail",
                "a has no leader: writes fail",
            ])
        #expect(
            findings.map(\.step) == [Situation.wrongSettings.step, Situation.noMajority.step, nil])
        measured.members[1].wait?.reason = "remote error: tls: bad certificate"
        #expect(Diagnosis.findings(in: measured)[1].step?.contains("tls.md") == true)
    }

    @Test("the majority decides which member has the wrong keys, not the alarm")
    func majority() {
        var measured = Measurements.healthy("a", "b", "c")
        measured.members[0].hash?.hash = 8
        measured.alarms = [2, 0].map { AlarmMember(memberID: $0, alarm: .corrupt) }
        #expect(
            (Diagnosis.contents(measured) + Diagnosis.alarms(measured)).map(\.summary) == [
                "the keys of a differ from those of the majority",
                "the alarm names b, but its keys match the majority: keep its data",
                "members have different keys, and no majority agreed",
            ])
        measured.members[1].hash = nil
        #expect(
            Diagnosis.contents(measured).map(\.summary) == [
                "members have different keys, and no majority agrees"
            ])
    }

    @Test(
        "the suggested step depends on what uses the space",
        arguments: [
            (50, 4_000, 5_000, true, "alarm disarm"),
            (90, 0, 5, true, "compact 5000"),
            (90, 4_000, 5_000, true, "get --prefix /k/ --keys-only --limit 20"),
            (10, 4_000, 5_000, false, "defrag --cluster"),
        ] as [(Int64, Int64, Int64, Bool, String)])
    func remedy(inUse: Int64, compacted: Int64, keys: Int64, isOurs: Bool, command: String) {
        var measured = Measurements()
        measured.alarms = [AlarmMember(memberID: 1, alarm: .nospace)]
        measured.prefixes = [PrefixSize(prefix: Bytes("/k/"), bytes: 1)]
        measured.directorySpace = Space(
            used: isOurs ? inUse : 95, inUse: inUse, quota: 100, revision: 5_000,
            history: 5_000 - compacted, keys: keys, shrinks: isOurs)
        #expect(Diagnosis.alarms(measured).first?.next == [.client(command)])
    }

    @Test(
        "keys are grouped by their first directories",
        arguments: [
            ("/registry/pods/default/x", "", "/registry/"),
            ("/registry/pods/default/x", "/registry/", "/registry/pods/"), ("/app", "", "/app"),
            ("app/a/b", "", "app/"), ("user17", "", "user"), ("17", "", "1"), ("/17", "", "/1"),
            ("/", "", "/"), ("", "", ""), ("a/", "a/", "a/"),
        ])
    func prefix(key: String, base: String, group: String) {
        #expect(PrefixSize.prefix(of: Bytes(key), below: Bytes(base)).text == group)
    }
}
