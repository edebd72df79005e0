//  The status of all members in one JSON document, collected by the member that serves the console.

package import EtcdMembership
package import EtcdProto
package import EtcdRequests
import EtcdServer
import EtcdStateMachine
import JSON
package import NIOCore
import Raft
import RuntimeCore

/// Requests the status of other members. Callable from any thread.
package protocol PeerStatusSource: Sendable {
    /// Fails if the member does not respond in time. For an etcd, the response contains its version
    /// alone.
    func status(of member: Member, on loop: any EventLoop) -> EventLoopFuture<StatusResponse>
}

extension PeerStatusSource {
    /// Returns all members, each with its status or with `nil` if it did not respond. Never fails.
    package func statuses(
        ofAllKnownTo handler: RequestHandler, on loop: any EventLoop
    ) -> EventLoopFuture<[(Member, StatusResponse?)]> {
        let members = handler.members.list
        let statuses = members.map { member in
            member.id == handler.members.localID
                ? loop.makeSucceededFuture(handler.maintenance.statusResponse())
                : status(of: member, on: loop)
        }
        return EventLoopFuture.whenAllComplete(statuses, on: loop).map { statuses in
            Array(zip(members, statuses.map { try? $0.get() }))
        }
    }
}

/// Applies the rules of `diagnose` to what this member knows. Callable from any thread.
package protocol FindingsSource: Sendable {
    /// Takes some seconds. Fails if the member stops.
    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]>
}

/// Collects the status of all members at most once a second, and the findings at most once in five,
/// for all pages together.
final class ClusterStatus: Sendable {
    private let settings: ConsoleSettings
    private let handler: RequestHandler
    private let servesV2: Bool
    private let latestStatus = SharedDocument(lifetimeMilliseconds: 1_000)
    private let latestFindings = SharedDocument(lifetimeMilliseconds: 5_000)

    init(settings: ConsoleSettings, handler: RequestHandler, servesV2: Bool) {
        self.settings = settings
        self.handler = handler
        self.servesV2 = servesV2
    }

    /// Never fails.
    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        latestStatus.json(at: handler.clock.monotonic(), on: loop) {
            settings.peers.statuses(ofAllKnownTo: handler, on: loop).map { self.write($0) }
        }
    }

    /// Returns the findings of `diagnose` as JSON. Fails if the member stops.
    func findings(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        latestFindings.json(at: handler.clock.monotonic(), on: loop) {
            settings.findings.json(on: loop)
        }
    }

    private func write(_ members: some Sequence<(Member, StatusResponse?)>) -> [UInt8] {
        var output = Array(
            "{\"member\":\"\(handler.members.localID)\",\"writable\":\(settings.allowsChanges)".utf8
        )
        output += Array(",\"v2Users\":\(handler.v2State.isAuthEnabled)".utf8)
        if servesV2 {
            // Why the v2 keys cannot be changed; empty if they can.
            output += Array(",\"v2Keys\":".utf8)
            JSONValue.writeString(Bytes(handler.v2.writeError?.text ?? ""), into: &output)
        }
        output += Array(",\"alarms\":[".utf8)
        output += Array(alarms.joined(separator: ",").utf8)
        output += Array("],\"members\":[".utf8)
        for (position, (member, status)) in members.enumerated() {
            if position > 0 { output.append(UInt8(ascii: ",")) }
            output += Array("{\"isLearner\":\(member.isLearner),\"member\":".utf8)
            member.writeV2JSON(into: &output)
            output += Array(",\"status\":".utf8)
            if let status { status.writeJSON(into: &output) } else { output += Array("null".utf8) }
            output.append(UInt8(ascii: "}"))
        }
        return output + Array("]}".utf8)
    }

    private var alarms: [String] {
        var active = handler.v3.alarms.list(.none).map { (MemberID($0.memberID), $0.alarm.name) }
        // A full disk has the same effect, but raises no alarm.
        let own = (handler.members.localID, AlarmType.nospace.name)
        if handler.status.isStorageFull, !active.contains(where: { $0 == own }) {
            active.append(own)
        }
        return active.map { "{\"member\":\"\($0)\",\"alarm\":\"\($1)\"}" }
    }
}
