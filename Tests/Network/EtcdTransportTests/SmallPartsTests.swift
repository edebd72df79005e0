//  Versions, statistics and queues, without a network.

import EtcdHTTPClient
import EtcdMembership
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdTransport

@Suite("Transport details", .oneAtATime)
struct SmallPartsTests {
    @Test("each disagreement is logged once a minute, for a limited number of members")
    func disagreements() {
        let log = RecordedLog()
        let disagreements = PeerDisagreements(identity: testIdentity, logger: log.logger)
        func warnings(_ members: Range<Int>, atSecond second: UInt64) -> Int {
            let text = "request cluster ID mismatch"
            let before = log.fields(of: text).count
            for member in members {
                disagreements.rejected(
                    [PeerHeader.from: "\(member)"], PeerRejection.clusterIDMismatch,
                    at: Instant(nanoseconds: second * 1_000_000_000))
            }
            return log.fields(of: text).count - before
        }
        #expect(warnings(0..<2, atSecond: 1) == 2)
        #expect(warnings(0..<3, atSecond: 60) == 1)
        #expect(warnings(0..<2, atSecond: 61) == 2)
        #expect(warnings(0..<1_000, atSecond: 200) == PeerTransport.remotesMax)
    }

    @Test("a report is read from etcd's metrics, and from its own text")
    func report() {
        let page = """
            # TYPE etcd_server_id gauge
            etcd_network_peer_received_bytes_total{From="0"} 56
            etcd_network_peer_received_bytes_total{From="b2"} 1.234567e+06
            etcd_network_peer_received_bytes_total{From="no id"} 1
            etcd_network_peer_sent_bytes_total{To="c3"} 7
            etcd_server_id{server_id="a1"} 1
            """
        let expected = PeerTraffic(member: 0xa1, receivedBytes: [0: 56, 0xb2: 1_234_567])
        #expect(PeerTraffic(metrics: Array(page.utf8)) == expected)
        #expect(PeerTraffic(metrics: Array("404 page not found\n".utf8)) == nil)
    }

    @Test("the response of a probe is decoded")
    func probe() {
        let time = WallTime(unixNanoseconds: 1_700_000_000_123_000_000)
        #expect(PeerProbe.time(in: Bytes(PeerProbe.responseBody(at: time))) == time)
        #expect(PeerProbe.time(in: Bytes("{}")) == nil)
        #expect(PeerProbe.time(in: Bytes("nonsense")) == nil)
    }

    @Test("versions are compared by major and minor number")
    func releases() {
        let release = { (text: String) in
            PeerIdentity.release([PeerHeader.version: text], PeerHeader.version)
        }
        #expect(release("3.5.33") == release("3.5.0-rc.1+git"))
        #expect(release("3.5.33") == .etcd35)
        #expect(release("3.5.x") == nil)
        #expect(PeerIdentity.release([:], PeerHeader.version)?.major == 2)
    }

    @Test("a header distinguishes members of this program from those of etcd")
    func programs() {
        let own = PeerProgram(testIdentity.requestHeaders())
        #expect(own.release == .etcd37 && own.v2Keys == testV2Keys)
        let behind = PeerProgram([PeerHeader.program: "2.0; new=x; v2=300; current=0; more=1"])
        #expect(behind.v2Keys == V2KeysCopy(lastChange: 300, isCurrent: false))
        let etcd = PeerProgram([PeerHeader.version: "3.6.14"])
        #expect(etcd.release?.line == .etcd36 && etcd.v2Keys == nil)
        #expect(PeerProgram([:], release: .etcd35).release == .etcd35)
    }

    @Test("latencies have etcd's statistics")
    func latencies() {
        var statistics = FollowerStatistics()
        #expect(statistics.minimum == 9_223_372_036_854_775_808)
        for value in [2.0, 4, 6] { statistics.succeeded(after: value) }
        statistics.failed()
        #expect(statistics.successes == 3 && statistics.failures == 1)
        #expect(statistics.current == 6 && statistics.minimum == 2 && statistics.maximum == 6)
        #expect(statistics.average == 4)
        #expect(abs(statistics.standardDeviation - (8.0 / 3).squareRoot()) < 1e-9)
    }

    @Test("rates cover the last two hundred transfers, and become zero without new ones")
    func rates() throws {
        var samples = TransferSamples()
        #expect(samples.rate(at: Instant(nanoseconds: 0)) == nil)
        for number in 0..<300 {
            samples.add(10, at: Instant(nanoseconds: UInt64(number) * 10_000_000))
        }
        let last = Instant(nanoseconds: 2_990_000_000)
        let rate = try #require(samples.rate(at: last))
        #expect(abs(rate.packagesPerSecond - 200 / 1.99) < 1e-6)
        #expect(abs(rate.bytesPerSecond - 2_000 / 1.99) < 1e-6)
        #expect(samples.count == 300)
        #expect(samples.rate(at: last.advanced(byMilliseconds: 1_001)) == nil)
    }

    @Test("posts that fail because of a wrong address do not remove the member")
    func results() {
        func outcome(_ status: Int, _ text: String) -> PeerPostOutcome {
            PeerPostOutcome(
                .success(
                    HTTPClientResponse(
                        status: status, headers: [:], body: ByteBuffer(string: text))))
        }
        let removed = "{\"message\":\"cannot process message from removed member\"}"
        guard case .localMemberRemoved = outcome(403, removed) else {
            Issue.record("not handled as a removal")
            return
        }
        let mismatch = "{\"message\":\"cannot process message to mismatch member\"}"
        guard case .failed = outcome(403, mismatch), case .failed = outcome(412, "x"),
            case .failed = outcome(403, "Forbidden by a proxy"), case .taken = outcome(204, "")
        else {
            Issue.record("wrong outcome")
            return
        }
    }

    @Test("after an error the next address is used")
    func addresses() {
        let urls = PeerURLs(["http://a:1", "http://b:1"])
        urls.failed("http://a:1")
        urls.failed("http://a:1")
        #expect(urls.current == "http://b:1")
        urls.failed("http://b:1")
        #expect(urls.current == "http://a:1")
        urls.update([])
        urls.failed("")
        #expect(urls.current == "")
    }
}
