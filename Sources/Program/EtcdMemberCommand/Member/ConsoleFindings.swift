//  Applies the rules of `diagnose` for the console.

import EtcdConfig
import EtcdDiagnosis
import EtcdHTTP
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

/// Computes the findings that the web console shows, from the status of all members and two samples
/// of this member's metrics.
struct ConsoleFindings: FindingsSource {
    let handler: RequestHandler
    let peers: any PeerStatusSource
    let metrics: any MetricsSource
    let config: ServerConfig
    /// The threads that parse the metrics and read the certificates, so that no event loop blocks.
    let background: NIOThreadPool

    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        let earlier = metrics.metricsText()
        return loop.flatScheduleTask(in: .seconds(MemberSurvey.windowSeconds)) {
            let latest = metrics.metricsText()
            return peers.conditions(ofAllKnownTo: handler, on: loop).flatMap { members in
                let survey = makeSurvey(members, metrics: (earlier, latest))
                return background.runIfActive(eventLoop: loop) { survey.json() }
            }
        }.futureResult
    }

    private func makeSurvey(
        _ members: [MemberCondition], metrics: ([UInt8], [UInt8])
    ) -> MemberSurvey {
        MemberSurvey(
            members: members.map { condition in
                let member = condition.member
                let listed = ClusterMember(
                    id: member.id.rawValue, name: member.name, peerURLs: member.peerURLs,
                    clientURLs: member.clientURLs, isLearner: member.isLearner)
                var status = condition.status
                // A full disk raises no alarm, so the status would not show it.
                if member.id == handler.members.localID, handler.status.isStorageFull {
                    status?.errors.append("the disk is full")
                }
                return (listed, status, condition.wait)
            },
            localID: handler.members.localID.rawValue, alarms: handler.v3.alarms.list(.none),
            metrics: metrics,
            certificateFiles: [config.clientTLS, config.peerTLS].flatMap {
                [$0.certFile, $0.clientCertFile, $0.trustedCAFile]
            }, unixSeconds: CivilDate(SystemClock().now().wall).unixSeconds)
    }
}
