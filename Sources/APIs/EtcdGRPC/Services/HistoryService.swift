//  The History service, which etcd does not have: the times and the authors of revisions.

import EtcdAuth
import EtcdMVCC
import EtcdMembership
import EtcdNet
import EtcdProto
package import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

package struct HistoryService: Sendable {
    /// How long after its stamp a member has normally applied a revision.
    private static let applyMilliseconds: Int64 = 1_000

    private let handler: RequestHandler
    /// The member's own observations, for the revisions without a stamp.
    private let timeline: Timeline

    /// Returns the service's methods. `PermissionGate` admits every authenticated user to them,
    /// because every other response tells a user the newest revision anyway.
    package static func methods(_ handler: RequestHandler, _ timeline: Timeline)
        -> [MethodDescriptor]
    {
        let service = HistoryService(handler: handler, timeline: timeline)
        return [
            .unary("etcdswift.History", "Times", gateway: "/v3/history/times", body: service.times)
        ]
    }

    @Sendable private func times(_ request: RevisionTimes, _ call: ServerCall<RevisionTimes>) {
        guard !request.entries.isEmpty else {
            var response = RevisionTimes()
            response.history = handler.v3.lineageID.text
            return call.respond(response)
        }
        guard request.entries.count <= RevisionTimes.entriesMax else {
            return call.fail(
                GRPCStatus(.invalidArgument, "more than \(RevisionTimes.entriesMax) entries"))
        }
        let now = RevisionTime(revision: 0, time: max(1, handler.clock.now().wall.unixMilliseconds))
        let entries = request.entries.map { entry -> RevisionTime in
            if entry.revision > 0 { return RevisionTime(revision: entry.revision, time: 0) }
            return RevisionTime(
                revision: 0, time: entry.time > 0 ? entry.time : now.time + entry.time)
        }
        if entries.contains(where: { $0.time > now.time }) {
            let text = "the time is in the future: this member's clock shows \(now.timeText ?? "")"
            return call.fail(GRPCStatus(.outOfRange, text))
        }
        func proceed() { call.verifyV2Token(on: handler) { awaitTimeline(entries, call) } }
        // The client may have read its revisions from another member.
        let current = handler.v3.reader.currentRevision
        guard entries.contains(where: { $0.revision > current }) else { return proceed() }
        call.catchUp(on: handler, isLocal: true, then: proceed)
    }

    /// Responds as soon as the timeline has the revisions and times for which it is needed.
    private func awaitTimeline(_ entries: [RevisionTime], _ call: ServerCall<RevisionTimes>) {
        let latest = timeline.latest
        var stamps = handler.v3.authors.reader
        let newest = entries.map(\.revision).max() ?? 0
        guard
            entries.contains(where: { $0.time > latest?.time ?? 0 })
                || newest > latest?.revision ?? 0 && stamps.stamp(of: newest) == nil
        else { return respond(entries, call) }
        call.eventLoop.assumeIsolated().scheduleTask(
            in: .milliseconds(2 * Timeline.intervalMilliseconds)
        ) { if call.isOpen { respond(entries, call) } }
    }

    private func respond(_ entries: [RevisionTime], _ call: ServerCall<RevisionTimes>) {
        call.readInBackground(on: handler.reads.longReads) { context in
            Result { () throws(Timeline.Unknown) in try complete(entries, context) }
        } then: { result in
            switch result {
            case .success(let entries): call.respond(RevisionTimes(entries: entries))
            case .failure(let error): call.fail(GRPCStatus(.outOfRange, error.reason))
            }
        }
    }

    private func complete(_ entries: [RevisionTime], _ context: CallContext)
        throws(Timeline.Unknown) -> [RevisionTime]
    {
        var stamps = handler.v3.authors.reader
        let seesAll = handler.access.denial(.clients, context) == nil
        // A revision may have a million keys, so each is searched only once.
        var isReadable: [Int64: Bool] = [:]
        var entries = entries
        for (place, entry) in entries.enumerated() {
            guard entry.revision > 0 else {
                entries[place].revision = try revision(
                    at: entry.time, &stamps, isAlone: entries.count == 1)
                continue
            }
            let stamp = stamps.stamp(of: entry.revision)
            entries[place].time = stamp?.time ?? timeline.time(of: entry.revision) ?? 0
            guard var author = stamp?.author else { continue }
            if !seesAll {
                author.address = ""
                let mayRead = isReadable[entry.revision] ?? mayRead(entry.revision, context)
                isReadable[entry.revision] = mayRead
                if !mayRead { continue }
            }
            if author != Author() { entries[place].author = author }
        }
        return entries
    }

    private func mayRead(_ revision: Int64, _ context: CallContext) -> Bool {
        let anyKey = Requirement.keys { checks in
            let isReadable = handler.v3.reader.hasKey(at: revision) {
                checks.rejection(.read, ofKeys: CollectionOfOne($0)) == nil
            }
            return isReadable ? nil : .permissionDenied
        }
        return handler.access.denial(anyKey, context) == nil
    }

    /// Returns the revision that was the newest one at `time`. The stamps decide, but only within
    /// what this member has observed, because they come from the clocks of all members.
    ///
    /// - Parameter isAlone: whether the request has no other entry. Only then are all later stamps
    ///   read for a time that this member has not observed.
    private func revision(at time: Int64, _ stamps: inout RevisionAuthors.Reader, isAlone: Bool)
        throws(Timeline.Unknown) -> Int64
    {
        let latest = timeline.latest?.time ?? 0
        do throws(Timeline.Unknown) {
            let seen = try timeline.revision(at: time)
            let later = try? timeline.revision(at: min(latest, time + Self.applyMilliseconds))
            let found = stamps.lastRevision(at: time, in: seen...max(seen, later ?? seen))
            return stamps.stamp(of: found) == nil ? seen : found
        } catch {
            let reader = handler.v3.reader
            let current = reader.currentRevision
            let oldest = min(current, max(1, reader.compactRevision))
            // A member that is cut off lacks the revisions after its newest one.
            guard isAlone, let found = stamps.verifiedRevision(at: time, in: oldest...current),
                found < current || latest >= time
            else { throw error }
            return found
        }
    }
}
