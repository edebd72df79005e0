//  The status of all members in one JSON document, collected by the member that serves the console.

package import EtcdDataDirectory
package import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
import JSON
package import NIOCore
import Raft
import RuntimeCore

/// Requests the status of other members. Callable from any thread.
package protocol PeerStatusSource: Sendable {
    /// Requests the status of a member. Fails if the member does not respond in time. If the member
    /// runs etcd, the response contains only its version.
    func status(of member: Member, on loop: any EventLoop) -> EventLoopFuture<StatusResponse>

    /// Returns why a member waits at startup instead of serving clients. The result is `nil` if the
    /// member serves clients or does not report a reason. Never fails.
    func wait(of member: Member, on loop: any EventLoop) -> EventLoopFuture<MemberWait?>
}

extension PeerStatusSource {
    /// Collects the state of every member, including this one. Never fails.
    package func conditions(
        ofAllKnownTo handler: RequestHandler, on loop: any EventLoop
    ) -> EventLoopFuture<[MemberCondition]> {
        let conditions = handler.members.list.map { member in
            guard member.id != handler.members.localID else {
                let status = handler.maintenance.statusResponse()
                return loop.makeSucceededFuture(
                    MemberCondition(member: member, status: status, wait: nil))
            }
            return status(of: member, on: loop).map(Optional.some).recover { _ in nil }
                .and(wait(of: member, on: loop))
                .map { MemberCondition(member: member, status: $1 == nil ? $0 : nil, wait: $1) }
        }
        return EventLoopFuture.whenAllSucceed(conditions, on: loop)
    }
}

/// Serves `MemberWait.relayPath`, which lists the peers that wait at startup. Asks the peers at
/// most once a second, for all clients together.
struct WaitingPeers: Sendable {
    let peers: any PeerStatusSource
    let handler: RequestHandler
    let latest = SharedDocument(lifetimeMilliseconds: 1_000)

    func serve(_ exchange: Exchange) {
        guard exchange.allows(["GET"]) else { return }
        let loop = exchange.eventLoop
        latest.json(at: handler.clock.monotonic(), on: loop) {
            let others = handler.members.list.filter { $0.id != handler.members.localID }
            let lines = others.map { member in
                peers.wait(of: member, on: loop).map { wait in
                    wait.map {
                        "\(member.id) \(MemberWait($0.activity, situation: $0.situation).text)\n"
                    }
                }
            }
            return EventLoopFuture.whenAllSucceed(lines, on: loop).map {
                Array($0.compactMap(\.self).joined().utf8)
            }
        }.assumeIsolated().whenSuccess {
            exchange.respond(status: 200, contentType: ContentType.text, body: $0)
        }
    }
}

/// Applies the rules of `diagnose` to what this member knows. Callable from any thread.
package protocol FindingsSource: Sendable {
    /// Returns the findings as JSON, which takes some seconds. Fails if the member stops.
    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]>
}

/// Collects the status of all members at most once a second, and the findings of `diagnose` at most
/// once in five seconds. All open console pages share the results.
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

    /// Returns the status of all members as JSON. Never fails.
    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        latestStatus.json(at: handler.clock.monotonic(), on: loop) {
            settings.peers.conditions(ofAllKnownTo: handler, on: loop).map { self.write($0) }
        }
    }

    /// Returns the findings of `diagnose` as JSON. Fails if the member stops.
    func findings(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        latestFindings.json(at: handler.clock.monotonic(), on: loop) {
            settings.findings.json(on: loop)
        }
    }

    private func write(_ members: [MemberCondition]) -> [UInt8] {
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
        for (position, condition) in members.enumerated() {
            let member = condition.member
            let status = condition.status
            if position > 0 { output.append(UInt8(ascii: ",")) }
            output += Array("{\"isLearner\":\(member.isLearner),\"member\":".utf8)
            member.writeV2JSON(into: &output)
            output += Array(",\"status\":".utf8)
            if let status { status.writeJSON(into: &output) } else { output += Array("null".utf8) }
            if let wait = condition.wait {
                output += Array(",\"waiting\":{\"state\":\"\(wait.activity.rawValue)\",".utf8)
                output += Array("\"situation\":\"\(wait.situation?.rawValue ?? "")\"}".utf8)
            }
            output.append(UInt8(ascii: "}"))
        }
        return output + Array("]}".utf8)
    }

    private var alarms: [String] {
        var active = handler.v3.alarms.list(.none).map { (MemberID($0.memberID), $0.alarm.name) }
        // A full disk stops writes like an alarm, but raises none.
        if handler.status.isStorageFull { active.append((handler.members.localID, "DISKFULL")) }
        return active.map { "{\"member\":\"\($0)\",\"alarm\":\"\($1)\"}" }
    }
}
