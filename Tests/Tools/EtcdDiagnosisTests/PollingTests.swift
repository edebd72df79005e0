//  When the reads of one key count as polling, and what the finding names.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDiagnosis

@Suite("Polling of a key", .oneAtATime)
struct PollingTests {
    private func evidence(
        reads: Int64, writes: Int64 = 0, bytes: Int64, idle: Int64 = 0, rangeEnd: Bytes = .empty,
        hosts: Int64 = 1, hidesNames: Bool = false
    ) -> String? {
        var usage = KeyUsage()
        usage.keys = UsedKeys(Bytes("/k"), rangeEnd: rangeEnd)
        usage.load = Load()
        usage.load?.requests = reads + writes
        usage.load?.bytes = bytes
        usage.load?.milliseconds = 3_000
        usage.load?.idleMilliseconds = idle
        usage.writes = writes
        usage.hosts = hosts
        usage.client = ClientName()
        usage.client?.address = "a:1"
        var measured = Measurements()
        measured.usage = UsageReport()
        measured.usage?.keys = [usage]
        measured.hidesNames = hidesNames
        return Diagnosis.polling(measured).first?.evidence
    }

    @Test("large or frequent reads are reported with their key and client")
    func reported() {
        #expect(
            evidence(reads: 200, bytes: 260_000_000)?.hasPrefix(
                "/k was read 200 times in 3 s, with 87 MB/s, for example by a:1") == true)
        #expect(
            evidence(reads: 6_000, bytes: 60_000, hidesNames: true)
                == "one key or range was read 6000 times in 3 s, with 20 kB/s")
    }

    @Test("reads that have ended, are few, or follow changes are not")
    func unreported() {
        #expect(evidence(reads: 200, bytes: 260_000_000, idle: 9_000) == nil)
        #expect(evidence(reads: 200, bytes: 260_000_000, hosts: 180) == nil)
        #expect(evidence(reads: 3, bytes: 260_000_000) == nil)
        #expect(evidence(reads: 6_000, writes: 3_000, bytes: 260_000_000) == nil)
        #expect(evidence(reads: 6_000, bytes: 60_000, rangeEnd: Bytes("/l")) == nil)
    }
}
