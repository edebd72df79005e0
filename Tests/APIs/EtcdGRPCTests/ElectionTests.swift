//  Elections over the gateway, compared with etcd 3.5.1.

import EtcdProto
import HTTPTestSupport
import LoneMember
import TestSupport
import Testing

@testable import EtcdGRPC

extension RecipeFixture {
    func campaign(_ lease: Int64, _ value: String) -> RecordingResponder {
        gateway.post(
            "/v3/election/campaign",
            "{\"name\":\"ZQ==\",\"lease\":\"\(lease)\",\"value\":\(RecipeFixture.base64(value))}")
    }

    static func leader(_ lease: Int64, _ revision: Int64) -> String {
        "\"leader\":{\"name\":\"ZQ==\",\"key\":\(base64("e/" + String(lease, radix: 16))),"
            + "\"rev\":\"\(revision)\",\"lease\":\"\(lease)\"}"
    }
}

@Suite(.oneAtATime) struct ElectionTests {
    @Test("the first candidate is elected, and can change its value")
    func elects() throws {
        let fixture = try RecipeFixture(leases: [1_000])
        let first = fixture.campaign(1_000, "v1")
        #expect(first.body.hasSuffix("," + RecipeFixture.leader(1_000, 2) + "}"))
        let again = fixture.campaign(1_000, "v2")
        // The revision is the one before the change, as in etcd.
        #expect(again.body.contains("\"revision\":\"2\""))
        #expect(again.body.hasSuffix("," + RecipeFixture.leader(1_000, 2) + "}"))
        #expect(try fixture.contents() == ["e/3e8=v2"])
        let leader = fixture.gateway.post("/v3/election/leader", "{\"name\":\"ZQ==\"}")
        #expect(
            leader.body.hasSuffix(
                ",\"kv\":{\"key\":\"ZS8zZTg=\",\"create_revision\":\"2\",\"mod_revision\":\"3\","
                    + "\"version\":\"2\",\"value\":\"djI=\",\"lease\":\"1000\"}}"))
    }

    @Test("other candidates wait, and those that disconnect leave the queue")
    func queuesCandidates() throws {
        let fixture = try RecipeFixture(leases: [1, 2, 3])
        _ = fixture.campaign(1, "a")
        let second = fixture.campaign(2, "b")
        let third = fixture.campaign(3, "c")
        #expect(second.status == nil)
        second.close()
        fixture.gateway.member.run()
        #expect(try fixture.contents() == ["e/1=a", "e/3=c"])
        let resign = fixture.gateway.post(
            "/v3/election/resign", "{\(RecipeFixture.leader(1, 2))}")
        #expect(resign.status == 200)
        #expect(third.body.hasSuffix("," + RecipeFixture.leader(3, 4) + "}"))
        #expect(fixture.gateway.member.openStreams == 0)
    }

    @Test("only the leader can proclaim a value")
    func proclaims() throws {
        let fixture = try RecipeFixture(leases: [1])
        _ = fixture.campaign(1, "a")
        func proclaim(_ leader: String) -> RecordingResponder {
            fixture.gateway.post("/v3/election/proclaim", "{\(leader)\"value\":\"eA==\"}")
        }
        #expect(proclaim(RecipeFixture.leader(1, 2) + ",").status == 200)
        #expect(try fixture.contents() == ["e/1=x"])
        let wrong = proclaim(RecipeFixture.leader(1, 3) + ",")
        #expect(wrong.status == 500)
        #expect(wrong.body == #"{"code":2,"message":"election: not leader"}"#)
        let none = proclaim("")
        #expect(none.status == 500)
        #expect(none.body == #"{"code":2,"message":"\"leader\" field must be provided"}"#)
    }

    @Test("a resignation without leadership has no effect")
    func resignsWithoutLeadership() throws {
        let fixture = try RecipeFixture(leases: [1])
        _ = fixture.campaign(1, "a")
        let wrong = fixture.gateway.post(
            "/v3/election/resign", "{\(RecipeFixture.leader(1, 9))}")
        #expect(wrong.status == 200)
        #expect(try fixture.contents() == ["e/1=a"])
        #expect(fixture.gateway.post("/v3/election/resign", "{}").status == 500)
    }

    @Test("observers receive every change and every new leader")
    func notifiesObservers() throws {
        let fixture = try RecipeFixture(leases: [1, 2])
        let observer = fixture.gateway.post("/v3/election/observe", "{\"name\":\"ZQ==\"}")
        #expect(observer.status == nil)
        func seen() -> [String] {
            observer.body.split(separator: "\n").map { line in
                let value = line.split(separator: "\"value\":").last ?? ""
                return String(value.prefix { $0 != "," })
            }
        }
        _ = fixture.campaign(1, "a")
        #expect(seen() == ["\"YQ==\""])
        _ = fixture.campaign(1, "b")
        let second = fixture.campaign(2, "c")
        #expect(seen() == ["\"YQ==\"", "\"Yg==\""])
        observer.isWritable = false
        fixture.gateway.post("/v3/election/resign", "{\(RecipeFixture.leader(1, 2))}")
        #expect(second.status == 200)
        #expect(seen().count <= 3)
        for value in ["eA==", "eQ=="] {
            fixture.gateway.post(
                "/v3/election/proclaim",
                "{\(RecipeFixture.leader(2, 4)),\"value\":\"\(value)\"}")
        }
        #expect(seen().count <= 3)
        observer.becomeWritable()
        fixture.gateway.member.run()
        #expect(seen().last == "\"eQ==\"")
        observer.close()
        fixture.gateway.member.run()
        #expect(fixture.gateway.member.openStreams == 0)
    }
}
