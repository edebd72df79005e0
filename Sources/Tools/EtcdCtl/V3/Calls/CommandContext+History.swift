//  The queries about past revisions that `history` and `undo` need: the oldest revision, times, and
//  events.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore

extension CommandContext {
    /// Returns the oldest revision that has not been compacted.
    ///
    /// - Parameter key: any key that the user may read.
    func oldestRevision(asking key: Bytes) async throws(GRPCStatus) -> Int64 {
        let deadline = settings.newDeadline
        do throws(GRPCStatus) {
            try await cluster.call(
                RangeRequest(key: key, revision: 1, countOnly: true), until: deadline)
            return 1
        } catch {
            guard error.code == .outOfRange else { throw error }
        }
        // The API reveals the compacted revision only when it cancels a watch that starts before
        // it.
        let watch = cluster.watch(WatchCreateRequest(key: key, startRevision: 1))
        return try await firstToFinish(
            { () async throws(GRPCStatus) -> Int64 in
                while let response = try await watch.next() {
                    if response.compactRevision > 0 { return response.compactRevision }
                    if let cancellation = response.cancellation { throw cancellation }
                }
                throw GRPCStatus.canceled
            },
            or: { () async throws(GRPCStatus) -> Int64 in
                try await deadline.wait()
                throw GRPCStatus.deadlineExceeded
            })
    }

    /// Returns the revision that was the newest one at this point.
    ///
    /// - Throws: `outOfRange` if no member knows the time, and `unimplemented` if the server is
    ///   etcd.
    func revision(at point: PastPoint) async throws(GRPCStatus) -> Int64 {
        let time: Int64
        switch point {
        case .revision(let revision): return revision
        case .time(let wall): time = max(1, wall.unixNanoseconds / 1_000_000)
        // The member subtracts the age from its own time, so the client's clock does not matter.
        case .age(let nanoseconds): time = -(nanoseconds / 1_000_000)
        }
        let start = NIODeadline.now()
        func ask(_ client: Client) async throws(GRPCStatus) -> Int64 {
            // The age counts from the first request, also when later requests go to other members.
            let delay = time > 0 ? 0 : (NIODeadline.now() - start).nanoseconds / 1_000_000
            let response = try await client.call(
                RevisionTimes(entries: [RevisionTime(revision: 0, time: time - delay)]),
                until: settings.newDeadline)
            guard let revision = response.entries.first?.revision, revision > 0 else {
                throw GRPCStatus(.internal, "the member has responded without a revision")
            }
            return revision
        }
        do throws(GRPCStatus) {
            return try await ask(cluster)
        } catch {
            // Each member records times by itself, so another member may know this time.
            let endpoints = settings.client.endpoints
            if endpoints.count > 1, let found = await firstResult(at: endpoints, ask) {
                return try found.get()
            }
            guard error.code == .unimplemented else { throw error }
            throw GRPCStatus(.unimplemented, "etcd records no times")
        }
    }

    /// Reads single keys, and calls `found` for each that exists, in any order and perhaps twice.
    /// Needs no permission for the keys between them.
    ///
    /// - Parameter revision: 0 for the newest one.
    /// - Returns: the revision of the cluster at the last read; 0 if there are no keys.
    func read(_ keys: [Bytes], at revision: Int64, found: (KeyValue) -> Void)
        async throws(GRPCStatus) -> Int64
    {
        var newest: Int64 = 0
        var count = V3UndoKeys.batchCount
        let progress = ProgressLine("reading", of: keys.count, unit: "keys")
        defer { progress.finish() }
        while true {
            var done = 0
            let batches = stride(from: 0, to: keys.count, by: count).map {
                keys[$0...].prefix(count)
            }
            let failure = await Concurrently(weightMax: 2).forEach(batches) {
                batch async throws(GRPCStatus) in
                let reads = batch.map {
                    RequestOp(request: .range(RangeRequest(key: $0, revision: revision)))
                }
                return try await cluster.call(
                    TxnRequest(success: reads), until: settings.newDeadline, isIdempotent: true)
            } ended: { batch, response in
                done += batch.count
                progress.advance(to: done, of: keys.count)
                for case .range(let range)? in response.responses.map(\.response) {
                    for pair in range.kvs { found(pair) }
                }
                newest = max(newest, response.header?.revision ?? 0)
            }
            guard let failure else { return newest }
            // The cluster may permit fewer operations in a transaction.
            guard failure.code == .invalidArgument, count > 1 else { throw failure }
            count /= 2
        }
    }

    /// Returns a line that suggests `--prefix`, if a single key was probably meant as a prefix: it
    /// ends with a slash, or it was not found but other keys begin with it.
    ///
    /// - Parameter revision: where to look for other keys; 0 for the newest one.
    func prefixHint(for keys: KeyArguments, isFound: Bool, at revision: Int64 = 0) async -> String?
    {
        guard keys.end.isEmpty else { return nil }
        let hint =
            "Only this one key was selected. For all keys that begin with it, add --prefix.\n"
        if keys.key.array.last == UInt8(ascii: "/") { return hint }
        if isFound { return nil }
        let request = RangeRequest(
            key: Bytes(keys.key.array + [0]), rangeEnd: RangeEnd.of(prefix: keys.key),
            revision: revision, countOnly: true)
        let others = try? await cluster.call(request, until: settings.newDeadline)
        return others?.count ?? 0 > 0 ? hint : nil
    }

    /// Returns each revision with its author and its time, as far as they are known. etcd records
    /// neither.
    func times(of revisions: [Int64]) async -> [RevisionTime] {
        let all = revisions.map { RevisionTime(revision: $0, time: 0) }
        var found: [RevisionTime] = []
        let progress = ProgressLine("reading the times", of: all.count, unit: "revisions")
        defer { progress.finish() }
        while found.count < all.count {
            progress.advance(to: found.count, of: all.count)
            let part = Array(all[found.count...].prefix(RevisionTimes.entriesMax))
            do throws(GRPCStatus) {
                let response = try await callOwnMember(RevisionTimes(entries: part))
                guard response.entries.count == part.count else { break }
                found += response.entries
            } catch {
                guard error.code != .unimplemented else { break }
                ToolOutput.writeError("Cannot read the times and authors: \(error.toolText).\n")
                break
            }
        }
        return found + all[found.count...]
    }

    /// Returns all events of some keys in a range of past revisions. It uses a watch, because a
    /// range request does not show deletions. Fails after `--command-timeout` without a response.
    ///
    /// - Parameter keepsValue: whether the events of a key include its values, or only their
    ///   fingerprints, which saves memory.
    func events(
        of keys: KeyArguments, in revisions: ClosedRange<Int64>,
        keepsValue: @escaping @Sendable (Bytes) -> Bool
    ) async throws(GRPCStatus) -> [Event] {
        let progress = ProgressLine("reading the history", of: revisions.count, unit: "revisions")
        defer { progress.finish() }
        let watch = cluster.watch(
            WatchCreateRequest(
                key: keys.key, rangeEnd: keys.end, startRevision: revisions.lowerBound))
        let deadline = Locked(settings.newDeadline)
        return try await firstToFinish(
            { () async throws(GRPCStatus) -> [Event] in
                var events: [Event] = []
                var isQuiet = true
                while let response = try await watch.next() {
                    if let cancellation = response.cancellation { throw cancellation }
                    deadline.withLock { $0 = settings.newDeadline }
                    for var event in response.events {
                        if event.revision > revisions.upperBound { return events }
                        if let pair = event.kv, !keepsValue(pair.key) {
                            event.kv = Self.name(of: pair)
                        }
                        events.append(event)
                    }
                    let reached = events.last?.revision ?? revisions.lowerBound
                    progress.advance(to: Int(reached - revisions.lowerBound), of: revisions.count)
                    if events.last?.revision == revisions.upperBound { return events }
                    // Only the response to a progress request has a negative watch ID.
                    if response.watchID < 0, isQuiet,
                        response.header?.revision ?? 0 >= revisions.upperBound
                    {
                        return events
                    }
                    isQuiet = response.events.isEmpty
                }
                throw GRPCStatus.canceled
            },
            or: { () async throws(GRPCStatus) -> [Event] in
                try await firstToFinish(
                    { () async throws(GRPCStatus) -> [Event] in
                        while true { try await requestProgress(afterCatchUpOf: keys) }
                    },
                    or: { () async throws(GRPCStatus) -> [Event] in
                        while case let end = deadline.withLock({ $0 }), NIODeadline.now() < end {
                            try await end.wait()
                        }
                        throw GRPCStatus.deadlineExceeded
                    })
            })
    }

    /// Returns the pair with the fingerprint of its value. The key is copied, because it would
    /// otherwise keep the whole response in memory.
    private static func name(of pair: KeyValue) -> KeyValue {
        KeyValue(
            key: Bytes(pair.key.array), modRevision: pair.modRevision, version: pair.version,
            value: pair.fingerprint,
            lease: pair.lease)
    }

    /// Requests a progress notification, after waiting until the member has served its lagging
    /// watches once more.
    ///
    /// Before 3.4.25 and 3.5.8, etcd reports progress at once, although events are still to come.
    /// But it serves lagging watches in passes, and each pass first cancels the watches that start
    /// before the compacted revision. A watch with a negative start revision is always canceled in
    /// this way. This method creates two such watches, one after the other. A whole pass lies
    /// between their cancellations, and a watch that gets no event in that pass has caught up.
    private func requestProgress(afterCatchUpOf keys: KeyArguments) async throws(GRPCStatus) {
        try await (NIODeadline.now() + .milliseconds(50)).wait()
        for _ in 0..<2 {
            let marker = cluster.watch(
                WatchCreateRequest(key: keys.key, rangeEnd: keys.end, startRevision: -2))
            while let response = try await marker.next(), !response.canceled {}
        }
        cluster.requestProgress()
    }
}

extension Event {
    var revision: Int64 { kv?.modRevision ?? 0 }
}
