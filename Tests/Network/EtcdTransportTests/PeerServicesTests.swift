//  Leases, promotions, hashes and downgrades: the bytes on the wire, compared with etcd 3.4.23 and
//  3.5, and their meaning for the client.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdTransport

struct ServiceResponse: Sendable, CustomTestStringConvertible {
    var method = "POST"
    let path: String
    var headers = ""
    var body: [UInt8] = []
    let status: Int
    var type = "text/plain; charset=utf-8"
    var hasCluster = false
    /// In bytes, because some are protobuf.
    let response: [UInt8]
    var testDescription: String { "\(method) \(path) \(body.prefix(20)) -> \(status)" }
}

private func lease(_ id: UInt8) -> [UInt8] { [8, id] }
private func timeToLive(_ id: UInt8) -> [UInt8] { [10, 4, 8, id, 16, 1] }

private func rejected(
    method: String = "POST", _ path: String, headers: String = "", body: [UInt8] = [],
    _ status: Int, _ text: String, hasCluster: Bool = false
) -> ServiceResponse {
    ServiceResponse(
        method: method, path: path, headers: headers, body: body, status: status,
        hasCluster: hasCluster, response: Array("\(text)\n".utf8))
}

private let json = "application/json"
private let protobuf = "application/protobuf"
private let behind = "waiting for node to catch up its applied index has timed out"
private let members =
    "[{\"id\":3,\"peerURLs\":[\"http://c:1\"],\"isLearner\":true},"
    + "{\"id\":4,\"peerURLs\":[\"http://d:1\"],\"name\":\"d\"}]\n"

private let responses: [ServiceResponse] = [
    ServiceResponse(
        path: "/leases", body: lease(1), status: 200, type: protobuf, response: [16, 1, 24, 60]),
    ServiceResponse(
        path: "/leases/renewals", body: [10, 2, 16, 1, 10, 2, 16, 100], status: 200, type: protobuf,
        response: [10, 4, 16, 1, 24, 60, 10, 2, 16, 100]),
    rejected("/leases/renewals", 400, "error unmarshalling request"),
    rejected("/leases", body: lease(100), 404, "lease not found"),
    rejected("/leases", body: lease(101), 408, behind),
    rejected("/leases", body: lease(102), 400, "not a primary lessor"),
    rejected("/leases", body: lease(109), 400, "oops"),
    rejected("/leases", body: Array("junk".utf8), 400, "error unmarshalling request"),
    rejected(
        "/leases", body: [UInt8](repeating: 0, count: 65_537), 400, "error reading body"),
    rejected(method: "GET", "/leases", 405, "Method Not Allowed"),
    ServiceResponse(
        path: "/leases/internal", body: timeToLive(1), status: 200, type: protobuf,
        response: [10, 13, 10, 0, 16, 1, 24, 215, 4, 32, 216, 4, 42, 1, 0x6B]),
    ServiceResponse(
        path: "/leases/internal", body: [10, 2, 8, 1], status: 200, type: protobuf,
        response: [10, 10, 10, 0, 16, 1, 24, 215, 4, 32, 216, 4]),
    rejected("/leases/internal", body: timeToLive(100), 404, "lease not found"),
    rejected("/leases/internal", body: timeToLive(101), 408, behind),
    rejected("/leases/internal", body: timeToLive(102), 500, "not a primary lessor"),
    rejected("/leases/internal", 400, "error unmarshalling request"),
    rejected(method: "GET", "/leases/internal", 405, "Method Not Allowed"),
    ServiceResponse(
        path: "/members/promote/1", status: 200, type: json, hasCluster: true,
        response: Array(members.utf8)),
    rejected("/members/promote/103", 404, "membership: ID not found", hasCluster: true),
    rejected(
        "/members/promote/104", 412, "membership: can only promote a learner member",
        hasCluster: true),
    rejected(
        "/members/promote/105", 412,
        "etcdserver: can only promote a learner member which is in sync with leader",
        hasCluster: true),
    rejected("/members/promote/106", 408, "etcdserver: request timed out", hasCluster: true),
    rejected("/members/promote/109", 500, "oops", hasCluster: true),
    rejected("/members/promote/x", 404, "member x not found in cluster", hasCluster: true),
    rejected("/members/promote/", 404, "member  not found in cluster", hasCluster: true),
    rejected(method: "GET", "/members/promote/1", 405, "Method Not Allowed"),
    ServiceResponse(
        method: "GET", path: "/members/hashkv", body: Array("{\"revision\":2}".utf8), status: 200,
        type: json, hasCluster: true,
        response: Array(
            ("{\"header\":{\"revision\":3},\"hash\":1104811212,\"compact_revision\":-1,"
                + "\"hash_revision\":2}").utf8)),
    ServiceResponse(
        method: "GET", path: "/members/hashkv", headers: "X-Etcd-Cluster-ID: c1\r\n",
        body: Array("{}".utf8), status: 200, type: json, hasCluster: true,
        response: Array(
            "{\"header\":{\"revision\":3},\"hash\":1104811212,\"compact_revision\":-1}".utf8)),
    rejected(
        method: "GET", "/members/hashkv", headers: "X-Etcd-Cluster-ID: c2\r\n",
        body: Array("{}".utf8),
        412, "cluster ID mismatch"),
    rejected(
        method: "GET", "/members/hashkv", body: Array("{\"revision\":107}".utf8), 400,
        "mvcc: required revision has been compacted"),
    rejected(
        method: "GET", "/members/hashkv", body: Array("{\"revision\":108}".utf8), 400,
        "mvcc: required revision is a future revision"),
    rejected(
        method: "GET", "/members/hashkv", body: Array("{\"revision\":\"2\"}".utf8), 400,
        "error unmarshalling request"),
    rejected(method: "GET", "/members/hashkv", 400, "error unmarshalling request"),
    rejected("/members/hashkv", 405, "Method Not Allowed"),
    rejected(method: "GET", "/members/hashkv/x", 404, "404 page not found"),
    // Only etcd-swift serves this path. The response has the version (field 2) and the applied
    // index (field 7).
    ServiceResponse(
        method: "GET", path: "/members/status", status: 200, type: protobuf,
        response: [18, 5] + Array("3.7.1".utf8) + [56, 7]),
    rejected("/members/status", 405, "Method Not Allowed"),
    ServiceResponse(
        method: "GET", path: "/downgrade/enabled", status: 200, type: "text/plain",
        hasCluster: true, response: Array("true".utf8)),
    rejected("/downgrade/enabled", 405, "Method Not Allowed"),
]

@Suite("Peer services", .oneAtATime, .timeLimit(.minutes(1)))
struct PeerServicesTests {
    @Test("responses are equal to etcd's", arguments: responses)
    func wire(_ expected: ServiceResponse) async throws {
        try await withLoops { loops in
            let member = try await LoopbackMember(1, loops: loops, services: FakeServices())
            let head =
                "\(expected.method) \(expected.path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
                + expected.headers
            let response = try await RawPost.exchange(
                with: member.listener, head, [expected.body], isChunked: false)
            #expect(response.hasPrefix("HTTP/1.1 \(expected.status) "))
            #expect(response.contains("\r\nContent-Type: \(expected.type)\r\n"))
            #expect(response.contains("X-Etcd-Cluster-Id: c1\r\n") == expected.hasCluster)
            let isLease = expected.path.hasPrefix("/leases")
            #expect(response.contains("\r\nAllow: ") == (expected.status == 405 && !isLease))
            let text = String(decoding: expected.response, as: UTF8.self)
            #expect(response.hasSuffix("\r\n\r\n" + text))
            await member.stop()
        }
    }

    @Test("without services, their paths do not exist and no downgrade is reported")
    func withoutServices() async throws {
        try await withLoops { loops in
            let member = try await LoopbackMember(1, loops: loops)
            let leader = PeerServiceClient(
                client: HTTPClient(loops: loops), clusterID: testClusterID, loop: loops.all[0])
            let (urls, loop, time) = (member.member.peerURLs, loops.next(), TimeAmount.seconds(20))
            let missing = PeerServiceError.failed("unexpected http status 404: 404 page not found")
            // A member without leases must not report one as expired.
            #expect(
                await peerFailure(leader.keepAlive(1, at: urls, on: loop, timeout: time)) == missing
            )
            #expect(
                await peerFailure(leader.promote(1, token: nil, at: urls, on: loop, timeout: time))
                    == missing)
            #expect(
                await peerFailure(
                    leader.hashKV(HashKVRequest(revision: 1), at: urls, on: loop, timeout: time))
                    == missing)
            let downgrade = leader.downgradeEnabled(at: urls, on: loop, timeout: time)
            #expect(try await downgrade.get() == false)
            // Like etcd, the member reports only its version.
            let status = leader.status(at: urls, on: loop, timeout: time)
            #expect(try await status.get() == StatusResponse(version: "3.5.33"))
            await member.stop()
        }
    }
}

@Suite("Peer service client", .oneAtATime, .timeLimit(.minutes(1)))
struct PeerServiceClientTests {
    /// A member and a client of it.
    private func withLeader(
        _ services: FakeServices = FakeServices(), clusterID: UInt64 = testClusterID,
        takesBatches: Bool = true, _ body: (ServiceCaller) async throws -> Void
    ) async throws {
        try await withLoops { loops in
            let member = try await LoopbackMember(1, loops: loops, services: services) {
                peers -> any HTTPHandler in
                takesBatches ? peers : WithoutBatches(next: peers)
            }
            let client = PeerServiceClient(
                client: HTTPClient(loops: loops), clusterID: clusterID, loop: loops.all[0])
            try await body(
                ServiceCaller(client: client, urls: member.member.peerURLs, loop: loops.all[0]))
            await member.stop()
        }
    }

    struct ServiceCaller {
        let client: PeerServiceClient
        var urls: [String]
        let loop: any EventLoop
        var time = TimeAmount.seconds(20)

        func keepAlive(_ id: Int64) -> EventLoopFuture<Int64> {
            client.keepAlive(id, at: urls, on: loop, timeout: time)
        }
        func timeToLive(_ id: Int64, keys: Bool) -> EventLoopFuture<LeaseTimeToLiveResponse> {
            client.timeToLive(id, withKeys: keys, at: urls, on: loop, timeout: time)
        }
        func promote(_ id: MemberID, token: String? = nil) -> EventLoopFuture<[Member]> {
            client.promote(id, token: token, at: urls, on: loop, timeout: time)
        }
        func hashKV(_ revision: Int64) -> EventLoopFuture<HashKVResponse> {
            client.hashKV(HashKVRequest(revision: revision), at: urls, on: loop, timeout: time)
        }
    }

    @Test("responses are received complete")
    func successes() async throws {
        let services = FakeServices()
        try await withLeader(services) { leader in
            #expect(try await leader.keepAlive(1).get() == 60)
            let view = try await leader.timeToLive(1, keys: true).get()
            #expect(view.ttl == 599 && view.grantedTTL == 600 && view.keys == [Bytes("k")])
            #expect(try await leader.timeToLive(1, keys: false).get().keys.isEmpty)
            let members = try await leader.promote(1, token: "abc").get()
            #expect(members.map(\.id) == [3, 4] && members[0].isLearner)
            _ = try await leader.promote(1).get()
            #expect(services.promotionTokens == ["abc", "permitted"])
            let hash = try await leader.hashKV(7).get()
            #expect(hash.hash == 1_104_811_212 && hash.compactRevision == -1)
            #expect(hash.hashRevision == 7 && hash.header?.revision == 3)
            let status = leader.client.status(
                at: leader.urls, on: leader.loop, timeout: leader.time)
            #expect(try await status.get().raftAppliedIndex == 7)
            let downgrade = leader.client.downgradeEnabled(
                at: leader.urls, on: leader.loop, timeout: leader.time)
            #expect(try await downgrade.get())
        }
    }

    @Test("errors keep their meaning")
    func failures() async throws {
        try await withLeader(takesBatches: false) { leader in
            let number = { (error: PeerServiceError) in
                100 + Int64(FakeServices.errors.firstIndex(of: error) ?? 99)
            }
            for error in [PeerServiceError.leaseNotFound, .notCaughtUp, .notPrimary] {
                #expect(await peerFailure(leader.keepAlive(number(error))) == error)
                #expect(await peerFailure(leader.timeToLive(number(error), keys: true)) == error)
            }
            for error in [
                PeerServiceError.memberNotFound, .memberNotLearner, .learnerNotReady, .timeout,
            ] {
                #expect(
                    await peerFailure(leader.promote(MemberID(UInt64(number(error))))) == error)
            }
            for error in [PeerServiceError.revisionCompacted, .revisionInFuture] {
                #expect(await peerFailure(leader.hashKV(number(error))) == error)
            }
            #expect(
                await peerFailure(leader.keepAlive(109))
                    == .failed("unexpected http status 400: oops"))
        }
        try await withLeader(clusterID: 99) { leader in
            #expect(await peerFailure(leader.hashKV(1)) == .clusterMismatch)
        }
    }

    @Test("addresses are tried in order until one responds")
    func addresses() async throws {
        try await withLeader { leader in
            var leader = leader
            let good = leader.urls[0]
            leader.urls = ["http://127.0.0.1:1", "https://x", good]
            let time = try await leader.keepAlive(1).get()
            #expect(time == 60)
            // An error is a response, so that the last address is not used.
            leader.urls = [good, "http://127.0.0.1:1"]
            #expect(await peerFailure(leader.keepAlive(100)) == .leaseNotFound)
            leader.urls = ["http://127.0.0.1:1"]
            guard case .unreachable? = await peerFailure(leader.keepAlive(1)) else {
                Issue.record("a server responded")
                return
            }
            leader.urls = []
            #expect(await peerFailure(leader.keepAlive(1)) == .unreachable("no address is known"))
        }
    }

    @Test("an address that does not respond uses only its share of the timeout")
    func unresponsiveAddress() async throws {
        let unresponsive = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(unresponsive.localAddress?.port)
        try await withLeader { leader in
            var leader = leader
            leader.urls.insert("http://127.0.0.1:\(port)", at: 0)
            leader.time = .seconds(4)
            let time = try await leader.keepAlive(1).get()
            #expect(time == 60)
            leader.urls.removeLast()
            leader.time = .milliseconds(50)
            #expect(await peerFailure(leader.keepAlive(1)) == .timeout)
        }
        try await unresponsive.close().get()
    }

    @Test("each keep-alive of a batch has its own outcome")
    func batch() async throws {
        try await withLeader { leader in
            let futures = try await leader.loop.submit {
                ([1, 100, 101] as [Int64]).map {
                    leader.client.keepAlive(
                        $0, at: leader.urls, on: leader.loop, timeout: leader.time,
                        patience: leader.time)
                }
            }.get()
            #expect(try await futures[0].get() == 60)
            #expect(await peerFailure(futures[1]) == .leaseNotFound)
            // A single request would report `notCaughtUp`.
            #expect(await peerFailure(futures[2]) == .notPrimary)
        }
    }

    @Test("keep-alives beyond the size of a batch form further batches")
    func fullBatch() async throws {
        try await withLeader { leader in
            let futures = try await leader.loop.submit {
                (0..<KeepAliveBatch.countMax + 2).map { _ in
                    leader.client.keepAlive(
                        101, at: leader.urls, on: leader.loop, timeout: leader.time,
                        patience: leader.time)
                }
            }.get()
            // A single request would report `notCaughtUp`.
            for future in futures { #expect(await peerFailure(future) == .notPrimary) }
        }
    }

    @Test("a keep-alive that waits on the leader does not hold up its batch")
    func unfinished() async throws {
        let calls = Atomic<Int>.Box()
        let services = FakeServices { response in
            if calls.value.wrappingAdd(1, ordering: .sequentiallyConsistent).oldValue > 0 {
                response()
            }
        }
        try await withLeader(services) { leader in
            let futures = try await leader.loop.submit {
                ([1, 2, 3] as [Int64]).map {
                    leader.client.keepAlive(
                        $0, at: leader.urls, on: leader.loop, timeout: leader.time,
                        patience: leader.time)
                }
            }.get()
            let times = try await EventLoopFuture.whenAllSucceed(futures, on: leader.loop).get()
            #expect(times == [60, 61, 62])
            // The first keep-alive has been retried in a patient batch.
            #expect(calls.value.load(ordering: .sequentiallyConsistent) == 4)
        }
    }

    @Test("a former leader hands over the remaining TTLs of leases once its term has ended")
    func leaseTimes() async throws {
        try await withLeader { leader in
            let futures = ([1, 2] as [Term]).map {
                leader.client.leaseTimes(
                    term: $0, at: leader.urls, on: leader.loop, timeout: leader.time)
            }
            let times = try await futures[0].get()
            #expect(times == FakeServices().leaseTimes(LeaseTimesRequest(term: 1)))
            #expect(
                await peerFailure(futures[1])
                    == .failed("unexpected http status 409: term 2 has not ended at this member"))
        }
    }

    @Test("the keep-alives of all event loops share a few connections to a leader that has stalled")
    func stalledLeader() async throws {
        let gate = HeldResponses()
        try await withLoops(count: 4) { loops in
            let member = try await LoopbackMember(
                1, loops: loops, services: FakeServices()
            ) { StalledPort(next: $0, gate: gate) }
            let client = PeerServiceClient(
                client: HTTPClient(loops: loops), clusterID: testClusterID, loop: loops.all[0])
            let running = KeepAliveForwarder.running.upperBound
            var futures: [EventLoopFuture<Bool>] = []
            for number in 1...500 {
                let loop = loops.next()
                let ttl = client.keepAlive(
                    1, at: member.member.peerURLs, on: loop, timeout: .seconds(50))
                futures.append(ttl.map { loop.inEventLoop && $0 == 60 })
                if number <= running { try await waitUntil { gate.count == number } }
            }
            #expect(try await settledValue { gate.count } == running)
            gate.release()
            for future in futures { #expect(try await future.get()) }
            await member.stop()
        }
    }

    @Test("a keep-alive that never ends holds up neither a patient batch nor other requests")
    func patientBatch() async throws {
        let gate = HeldResponses()
        let calls = Atomic<Int>.Box()
        let services = FakeServices { response in
            let call = calls.value.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
            if call == 4 { response() } else { gate.hold(response) }
        }
        try await withLeader(services) { leader in
            let futures = try await leader.loop.submit { [1, 2].map(leader.keepAlive) }.get()
            #expect(try await futures[1].get() == 61)
            #expect(try await leader.timeToLive(1, keys: false).get().ttl == 599)
            gate.release()
            #expect(try await futures[0].get() == 60)
        }
    }

    @Test("surplus requests are rejected at once, and expired ones are not sent")
    func overload() async throws {
        try await withLeader { leader in
            let running = ServiceSender.running.lowerBound
            let futures = try await leader.loop.submit {
                let sender = ServiceSender(
                    client: HTTPClient(loops: leader.loop), loop: leader.loop)
                return (0...running + ServiceSender.waitingMax).map { number in
                    let status = leader.loop.makePromise(of: Int.self)
                    sender.send(
                        PeerServiceRequest("GET", "/version"), to: leader.urls,
                        deadline: number < running ? .now() + leader.time : .now()
                    ) { status.completeWith($0.map(\.status).mapError { $0 }) }
                    return status.futureResult
                }
            }.get()
            #expect(await peerFailure(futures[futures.count - 1]) == ServiceSender.overload)
            for future in futures[..<running] { #expect(try await future.get() == 200) }
            #expect(await peerFailure(futures[futures.count - 2]) == .timeout)
        }
    }
}

/// The error of a request that must fail; `nil` after an unexpected response.
private func peerFailure<Value: Sendable>(_ future: EventLoopFuture<Value>) async
    -> PeerServiceError?
{
    do {
        _ = try await future.get()
        Issue.record("an unexpected response")
        return nil
    } catch {
        return error as? PeerServiceError
    }
}
