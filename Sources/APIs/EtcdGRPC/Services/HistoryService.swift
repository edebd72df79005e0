//  The History service, which etcd does not have: the times of revisions.

import EtcdMembership
import EtcdNet
import EtcdProto
package import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

package enum HistoryService {
    /// Returns the service's methods. `PermissionGate` admits every authenticated user to them,
    /// because every other response tells a user the newest revision anyway.
    package static func methods(_ handler: RequestHandler, _ timeline: Timeline)
        -> [MethodDescriptor]
    {
        [
            .unary("etcdswift.History", "Times", gateway: "/v3/history/times") {
                (request: RevisionTimes, call: ServerCall<RevisionTimes>) in
                guard request.entries.isEmpty else {
                    return serve(request, call, timeline, now: handler.clock.now().wall)
                }
                var response = RevisionTimes()
                response.history = handler.v3.lineageID.text
                call.respond(response)
            }
        ]
    }

    private static func serve(
        _ request: RevisionTimes, _ call: ServerCall<RevisionTimes>, _ timeline: Timeline,
        now wall: WallTime
    ) {
        guard request.entries.count <= RevisionTimes.entriesMax else {
            return call.fail(
                GRPCStatus(.invalidArgument, "more than \(RevisionTimes.entriesMax) entries"))
        }
        let now = RevisionTime(revision: 0, time: max(1, wall.unixNanoseconds / 1_000_000))
        let entries = request.entries.map { entry -> RevisionTime in
            if entry.revision > 0 { return RevisionTime(revision: entry.revision, time: 0) }
            return RevisionTime(
                revision: 0, time: entry.time > 0 ? entry.time : now.time + entry.time)
        }
        if entries.contains(where: { $0.time > now.time }) {
            let text = "the time is in the future: this member's clock shows \(now.timeText ?? "")"
            return call.fail(GRPCStatus(.outOfRange, text))
        }
        let latest = timeline.latest ?? RevisionTime()
        guard entries.contains(where: { $0.revision > latest.revision || $0.time > latest.time })
        else { return respond(entries, call, timeline) }
        // The timeline does not have the newest revisions yet; waits until it is updated.
        call.eventLoop.assumeIsolated().scheduleTask(
            in: .milliseconds(2 * Timeline.intervalMilliseconds)
        ) { if call.isOpen { respond(entries, call, timeline) } }
    }

    private static func respond(
        _ entries: [RevisionTime], _ call: ServerCall<RevisionTimes>, _ timeline: Timeline
    ) {
        var response = RevisionTimes()
        for var entry in entries {
            if entry.revision > 0 {
                entry.time = timeline.time(of: entry.revision) ?? 0
            } else {
                do throws(Timeline.Unknown) {
                    entry.revision = try timeline.revision(at: entry.time)
                } catch {
                    return call.fail(GRPCStatus(.outOfRange, error.reason))
                }
            }
            response.entries.append(entry)
        }
        call.respond(response)
    }
}
