//  Watches of clients that share one watch on a member.

import EtcdClient
import EtcdNet
import EtcdProto
import HTTPTestSupport
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPCProxy

private func put(_ key: String, revision: Int64, previous: String? = nil) -> Event {
    Event(
        kv: KeyValue(key: Bytes(key), modRevision: revision),
        prevKV: previous.map { KeyValue(key: Bytes(key), value: Bytes($0)) })
}

@Suite("Shared watches", .oneAtATime, .timeLimit(.minutes(2)))
struct WatchTests {
    private let watches = ScriptedWatches(revision: 10)
    private let key = Bytes("k")

    private func run(_ body: (ProxyFixture) async throws -> Void) async throws {
        try await ProxyFixture.run([watchPath: watches.script], body: body)
    }

    @Test("clients with equal keys share a watch, and receive what each has requested")
    func shared() async throws {
        try await run { fixture in
            let plain = try await fixture.watch(WatchCreateRequest(key: key))
            let detailed = try await fixture.watch(WatchCreateRequest(key: key, prevKV: true))
            let deletions = try await fixture.watch(WatchCreateRequest(key: key, filters: [.noput]))
            try await watches.wait(forOpen: 1)
            watches.publish(put("k", revision: 11, previous: "old"))
            watches.publish(
                Event(type: .delete, kv: KeyValue(key: key, modRevision: 12)))
            let first = try await plain.next()
            #expect(first?.header?.revision == 11)
            #expect(first?.events == [put("k", revision: 11)])
            #expect(try await detailed.next()?.events == [put("k", revision: 11, previous: "old")])
            for stream in [plain, detailed, deletions] {
                #expect(try await stream.next()?.events.map(\.type) == [.delete])
            }
        }
    }

    @Test("every client creates its watch with its own token and revision")
    func permissions() async throws {
        try await run { fixture in
            _ = try await fixture.watch(
                WatchCreateRequest(key: key), options: CallOptions(token: "a"))
            _ = try await fixture.watch(
                WatchCreateRequest(key: key, startRevision: 11), options: CallOptions(token: "b"))
            #expect(watches.created.map(\.token) == ["a", "b"])
            #expect(watches.created.map(\.request.startRevision) == [0, 11])
        }
    }

    @Test("a client that needs earlier events keeps its own watch until it has them")
    func history() async throws {
        try await run { fixture in
            let current = try await fixture.watch(WatchCreateRequest(key: key))
            for revision in 11...12 as ClosedRange<Int64> {
                watches.publish(put("k", revision: revision))
                #expect(try await current.next()?.events.count == 1)
            }
            let late = try await fixture.watch(WatchCreateRequest(key: key, startRevision: 11))
            try await watches.wait(forOpen: 1)
            watches.publish(put("k", revision: 13))
            for revision in 11...13 as ClosedRange<Int64> {
                #expect(try await late.next()?.events == [put("k", revision: revision)])
            }
            #expect(try await current.next()?.events == [put("k", revision: 13)])
        }
    }

    @Test("a client that does not read leaves the shared watch, and later misses nothing")
    func slow() async throws {
        try await run { fixture in
            let slow = try await fixture.watch(WatchCreateRequest(key: key))
            let value = Bytes([UInt8](repeating: 7, count: 1 << 20))
            // That exceeds the window of the client, plus the buffer of the proxy.
            for revision in 11...46 as ClosedRange<Int64> {
                watches.publish(
                    Event(kv: KeyValue(key: key, modRevision: revision, value: value)))
            }
            try await fixture.member.wait(for: "closed")
            var revisions: [Int64] = []
            while revisions.count < 36, let response = try await slow.next() {
                revisions += response.events.map(\.revision)
            }
            #expect(revisions == Array(11...46))
        }
    }

    @Test("a lost watch continues with the next event")
    func lost() async throws {
        try await run { fixture in
            let stream = try await fixture.watch(WatchCreateRequest(key: key))
            watches.publish(put("k", revision: 11))
            #expect(try await stream.next()?.events.count == 1)
            watches.fail(GRPCStatus(.unavailable, "error reading from server: EOF"))
            try await waitUntil { watches.created.count == 2 }
            #expect(watches.created.last?.request.startRevision == 12)
            watches.publish(put("k", revision: 12))
            #expect(try await stream.next()?.events == [put("k", revision: 12)])
        }
    }

    @Test("a client learns that its member has no leader only if it requires one")
    func leader() async throws {
        try await run { fixture in
            let stream = try await fixture.watch(
                WatchCreateRequest(key: key), options: CallOptions(requiresLeader: true))
            watches.fail(.noLeader)
            await #expect(throws: GRPCStatus.noLeader) { try await stream.next() }
        }
    }

    @Test(
        "a watch from a future revision receives no earlier progress from the shared watch")
    func futureStart() async throws {
        try await run { fixture in
            let current = try await fixture.watch(
                WatchCreateRequest(key: key, progressNotify: true))
            let future = try await fixture.watch(
                WatchCreateRequest(key: key, startRevision: 100, progressNotify: true))
            try await watches.wait(forOpen: 1)
            future.send(WatchRequest(request: .progress(WatchProgressRequest())))
            for revision: Int64 in [20, 99] {
                watches.send(WatchResponse(header: ResponseHeader(revision: revision)))
                #expect(try await current.next()?.header?.revision == revision)
            }
            #expect(try await future.next()?.header?.revision == 99)
        }
    }

    @Test("a compaction ends only those clients of a shared watch that need its revisions")
    func compacted() async throws {
        try await run { fixture in
            let current = try await fixture.watch(WatchCreateRequest(key: key))
            let future = try await fixture.watch(WatchCreateRequest(key: key, startRevision: 100))
            try await watches.wait(forOpen: 1)
            watches.set(revision: 99)
            watches.send(WatchResponse(canceled: true, compactRevision: 50))
            #expect(try await current.next()?.compactRevision == 50)
            try await waitUntil { watches.created.count == 3 }
            watches.publish(put("k", revision: 100))
            #expect(try await future.next()?.events == [put("k", revision: 100)])
        }
    }

    @Test("a progress request that the member drops is retried")
    func droppedProgress() async throws {
        try await run { fixture in
            let stream = try await fixture.watch(WatchCreateRequest(key: key))
            watches.dropProgressRequests(3)
            stream.send(WatchRequest(request: .progress(WatchProgressRequest())))
            #expect(try await stream.next()?.watchID == -1)
        }
    }

    @Test("no client misses an event that an old member sends after a later progress notification")
    func earlyProgress() async throws {
        try await run { fixture in
            let requesting = try await fixture.watch(WatchCreateRequest(key: key))
            let other = try await fixture.watch(WatchCreateRequest(key: Bytes("other")))
            watches.set(revision: 20)
            requesting.send(WatchRequest(request: .progress(WatchProgressRequest())))
            #expect(try await requesting.next()?.header?.revision == 20)
            watches.publish(put("k", revision: 11))
            for stream in [requesting, other] {
                #expect(try await stream.next()?.events == [put("k", revision: 11)])
            }
        }
    }

    @Test("a watch that resumes on a lagging member skips the revisions before its creation")
    func laggingMember() async throws {
        try await run { fixture in
            let stream = try await fixture.watch(WatchCreateRequest(key: key))
            watches.set(revision: 8)
            watches.fail(.memberStops)
            try await waitUntil { watches.created.last?.request.startRevision == 9 }
            for revision in 9...11 as ClosedRange<Int64> {
                watches.publish(put("k", revision: revision))
            }
            #expect(try await stream.next()?.events == [put("k", revision: 11)])
        }
    }

    @Test("a watch with a long history moves off the stream of the synced watches")
    func longHistory() async throws {
        try await run { fixture in
            watches.set(revision: 5_000)
            let current = try await fixture.watch(WatchCreateRequest(key: key))
            let late = try await fixture.watch(WatchCreateRequest(key: key, startRevision: 1))
            try await waitUntil { watches.created.count == 3 }
            #expect(fixture.member.log == [watchPath, watchPath])
            withExtendedLifetime((current, late)) {}
        }
    }

    @Test("a request for progress has one response for all watches of the call")
    func progress() async throws {
        try await run { fixture in
            let stream = try await fixture.watch(WatchCreateRequest(key: key))
            stream.send(WatchRequest(request: .create(WatchCreateRequest(key: Bytes("other")))))
            #expect(try await stream.next()?.watchID == 1)
            stream.send(WatchRequest(request: .progress(WatchProgressRequest())))
            stream.send(WatchRequest(request: .cancel(WatchCancelRequest(watchID: 1))))
            var responses = [try await stream.next(), try await stream.next()]
            responses.sort { $0?.watchID ?? 0 < $1?.watchID ?? 0 }
            #expect(responses.map(\.?.watchID) == [-1, 1])
            #expect(responses.first??.header?.revision == 10)
            #expect(responses.last??.canceled == true)
        }
    }
}
