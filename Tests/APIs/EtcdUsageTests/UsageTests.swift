//  The counts of clients and keys, their bounds, and the merging of reports.

import EtcdHTTPServer
import EtcdProto
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdUsage

private let seeds: Range<UInt64> = 0..<5

extension ClientLedger {
    fileprivate func client(
        _ connection: ConnectionInfo, _ api: ClientAPI = .grpc, user: String? = nil
    ) -> ClientAccount {
        account(
            of: connection, api: api, credential: user, user: { user ?? "" }, agent: { "agent" })
    }
}

private func connection(_ address: String) -> ConnectionInfo {
    ConnectionInfo(remoteAddress: address, localAddress: "")
}

@Suite("Usage", .oneAtATime)
struct UsageTests {
    private let ledger = ClientLedger(bytesMax: 256 << 10) { _ in true }
    private let now = NIODeadline.now().milliseconds

    @Test("a meter has exactly the uses of the time that it reports", arguments: seeds)
    func meter(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var meters = [LoadMeter(now: 0), LoadMeter(now: 0)]
        var uses: [(time: Int, bytes: Int)] = []
        var time = 0
        for _ in 0..<300 {
            time += random.below(random.oneIn(20) ? 200_000 : 9_000)
            uses.append((time, random.below(1_000)))
            meters[random.below(2)].add(Use(bytes: uses[uses.count - 1].bytes), now: time)
            var sum = meters[0]
            sum.add(meters[1])
            let later = time + random.below(50_000)
            let load = sum.reading(now: later).load
            let recent = uses.filter { $0.time >= later - Int(load.milliseconds) }
            #expect(load.requests == recent.count)
            #expect(load.bytes == recent.reduce(0) { $0 + $1.bytes })
            #expect(load.milliseconds >= min(later, 60_000) && load.milliseconds <= 80_000)
        }
    }

    @Test("busy keys stand out of a flood, and are never overcounted", arguments: seeds)
    func sketch(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        var sketch = KeySketch(bytesMax: 64 << 10)
        let connections = (0..<50).map { connection("a:\($0)") }
        let busy = connections.map { ledger.client($0) }
        let flood = ledger.client(connection("b:1"), .v2)
        var counts: [Bytes: Int64] = [:]
        for _ in 0..<20_000 {
            let kind = random.below(200)
            let key = Bytes(kind == 0 ? "large" : kind < 10 ? "frequent" : "\(random.next())")
            counts[key, default: 0] += 1
            sketch.add(
                Use(bytes: kind == 0 ? 1 << 20 : 50), of: UsedKeys(key),
                by: kind < 10 && !random.oneIn(5) ? busy[random.below(50)] : flood, now: 1)
        }
        let usage = sketch.usage(member: "m", now: 1)
        #expect(usage.count <= (64 << 10) / KeySketch.slotBytes)
        #expect(usage.allSatisfy { $0.load?.requests ?? 0 <= counts[$0.keys?.key ?? .empty] ?? 0 })
        for key in [Bytes("large"), Bytes("frequent")] {
            let found = try #require(usage.first { $0.keys?.key == key })
            #expect(found.load?.requests ?? 0 >= (counts[key] ?? 0) * 9 / 10)
            #expect(found.client?.address.withoutPort == "a")
            #expect((1...2).contains(found.hosts))
        }
        #expect(sketch.usage(member: "m", now: 100_000).isEmpty)
    }

    @Test(
        "a sample has about the sum of all uses, and all of them at a low rate",
        arguments: [5, 20, 200])
    func sampler(perMillisecond: Int) {
        var sampler = UseSampler()
        var sums = [0, 0]
        var taken = 0
        for step in 0..<100_000 {
            guard let use = sampler.take(Use(bytes: 1), now: step / perMillisecond) else {
                continue
            }
            // Alternating keys must not fall into the rhythm of the sample.
            sums[step % 2] += Int(use.requests)
            taken += 1
        }
        #expect(sums.allSatisfy { abs($0 - 50_000) <= (perMillisecond == 5 ? 0 : 2_500) })
        #expect(perMillisecond == 5 || taken < 30_000)
        #expect(sampler.take(Use(bytes: 1 << 20), now: 100_000 / perMillisecond)?.requests == 1)
    }

    @Test("invented addresses and leases stay within the share, and the report says so")
    func bounds() {
        let kept = connection("10.0.0.1:1")
        for number in 0..<3_000 {
            let each = connection("10.1.\(number):1")
            ledger.note(
                .lease(Int64(number + 2)), by: ledger.client(each, .v2), isGrant: true,
                now: now + number)
            ledger.note(.lease(1), by: ledger.client(kept), isGrant: false, now: now + number)
            ledger.close(each, now: now + number)
            #expect(
                ledger.closed.count * ClientAccount.memoryBytes + ledger.renewals.bytes <= 224 << 10
            )
        }
        let report = ledger.report(UsageRequest(), member: "m", now: now + 3_000)
        #expect(report.hasForgotten && ledger.open.count == 1)
        #expect(report.clients.count <= ledger.closed.count + 1)
        #expect(report.clients.first { $0.isConnected }?.leases.map(\.lease) == [1])
        #expect(report.clients.contains { $0.name?.address == "10.1.2999" })
    }

    @Test("a connection has one account for each user, up to a limit")
    func users() {
        let proxy = connection("a:1")
        let login = ledger.client(proxy)
        #expect(ledger.client(proxy, user: "ann") === login && login.identity.user == "ann")
        let guest = ledger.client(proxy)
        guest.renewed(lease: 1, at: .now())
        let users = (0..<100).map { ledger.client(proxy, user: "u\($0)").identity.user }
        #expect(users.prefix(14).elementsEqual((0..<14).map { "u\($0)" }))
        #expect(Set(users.dropFirst(14)) == ["(others)"])
        #expect(ledger.client(proxy) === guest && guest.identity.user.isEmpty)
    }

    @Test("closed connections of a host become one client, which leaves after five minutes")
    func closedConnections() {
        for port in 0..<10 {
            let each = connection("a:\(port)")
            ledger.client(each, port < 7 ? .v2 : .grpc).count(Use(bytes: 10), at: .now())
            ledger.close(each, now: now)
        }
        func listed(after milliseconds: Int) -> [ClientUsage] {
            let own = ledger.report(UsageRequest(), member: "m", now: now + milliseconds)
            var report = UsageReport(merging: [own, own]) { _ in true }
            report.keepClients(limit: 0)
            return report.clients
        }
        #expect(listed(after: 0).map(\.load?.requests) == [14])
        #expect(listed(after: 299_000).map(\.name?.address) == ["a"])
        #expect(listed(after: 400_000).isEmpty)
    }

    @Test("a lease belongs to its last renewer on any member, while it exists", arguments: seeds)
    func owners(seed: UInt64) {
        var random = RandomSource(seed: seed)
        let ledgers = (0..<3).map { _ in ClientLedger(bytesMax: 1 << 20) { _ in true } }
        let connections = (0..<9).map { connection("a:\($0)") }
        var expected: [Int64: String] = [:]
        for step in 0..<200 {
            let lease = Int64(1 + random.below(30))
            let number = random.below(9)
            let ledger = ledgers[number % 3]
            ledger.note(
                .lease(lease), by: ledger.client(connections[number]), isGrant: false,
                now: now + step)
            if lease > 5 { expected[lease] = "a:\(number)" }
        }
        let reports = ledgers.map { $0.report(UsageRequest(), member: "m", now: now + 200) }
        let merged = UsageReport(merging: reports) { subject in
            if case .lease(let id) = subject { id > 5 } else { false }
        }
        let owners = merged.clients.flatMap { client in
            client.leases.map { "\($0.lease) \(client.name?.address ?? "")" }
        }
        #expect(owners.sorted() == expected.map { "\($0) \($1)" }.sorted())
    }

    @Test("the sizes of keys and prefixes are exact", arguments: seeds)
    func sizes(seed: UInt64) {
        var random = RandomSource(seed: seed)
        var values: [String: Int] = [:]
        for _ in 0..<2_000 {
            let parts = (0...random.below(5)).map { _ in
                ["a", "ab", "b-", "c", "d.e"][random.below(5)]
            }
            values["/" + parts.joined(separator: "/")] = random.below(1 << 30)
            values["job\(random.below(200))" + (random.oneIn(2) ? "/x" : "")] = random.below(
                1 << 30)
        }
        var scan = SizeScan()
        var prefixes: [String: Int64] = [:]
        for (key, size) in values.sorted(by: { Bytes($0.key) < Bytes($1.key) }) {
            Bytes(key).withUnsafeBytes { scan.add($0, valueBytes: size, isV2: false) }
            if !key.contains("/") { prefixes["job", default: 0] += Int64(key.count + size) }
            for slash in key.indices.dropFirst().filter({ key[$0] == "/" }).prefix(3) {
                prefixes[String(key[...slash]), default: 0] += Int64(key.count + size)
            }
        }
        let sizes = scan.sizes(limit: 40)
        let keys = values.map { Int64($0.key.count + $0.value) }
        #expect(sizes.keys.map(\.bytes) == Array(keys.sorted(by: >).prefix(40)))
        #expect(sizes.prefixes.map(\.bytes) == Array(prefixes.values.sorted(by: >).prefix(40)))
        #expect(sizes.prefixes.allSatisfy { prefixes[$0.keys?.key.text ?? ""] == $0.bytes })
    }
}

@Suite("Gate of surveys", .oneAtATime)
struct SurveyGateTests {
    @Test("a place is free when its ticket is released, and few may wait")
    func places() {
        let loop = EmbeddedEventLoop()
        let gate = SurveyGate(places: 2)
        var tickets: [SurveyGate.Ticket] = []
        var refused = 0
        for _ in 0..<70 {
            gate.enter(on: loop).assumeIsolated().whenSuccess { ticket in
                if let ticket { tickets.append(ticket) } else { refused += 1 }
            }
        }
        var served = 0
        while !tickets.isEmpty {
            #expect(tickets.count <= 2)
            _ = exchange(&tickets, with: [])
            loop.run()
            served += 2
        }
        #expect(refused == 4 && served == 66)
    }
}
