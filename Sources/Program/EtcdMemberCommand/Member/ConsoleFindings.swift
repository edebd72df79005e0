//  Applies the rules of `diagnose` for the console.

import EtcdConfig
import EtcdDataDirectory
import EtcdDiagnosis
import EtcdHTTP
import EtcdMembership
import EtcdPeerServices
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdUsage
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

/// Computes the findings that the web console shows, from the status of all members, a linearizable
/// read, and two samples of this member's metrics.
struct ConsoleFindings: FindingsSource {
    private static let readTimeout = TimeAmount.seconds(MemberSurvey.windowSeconds + 1)

    let handler: RequestHandler
    let peers: any PeerStatusSource
    let usage: UsageSurvey
    let peerUsage: PeerUsage
    let metrics: any MetricsSource
    let config: ServerConfig
    /// The threads that render and parse the metrics, and read the certificates.
    let background: NIOThreadPool

    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        let earlier = sample(on: loop)
        let read = loop.makeFutureWithTask {
            await MemberQueries(handler: handler, loop: loop).barrier(within: Self.readTimeout)
        }
        return loop.flatScheduleTask(in: .seconds(MemberSurvey.windowSeconds)) {
            let samples = earlier.and(sample(on: loop))
            let cluster = peers.conditions(ofAllKnownTo: handler, on: loop).and(read)
            var request = UsageRequest()
            request.isKeysOnly = true
            let reports = usage.reports(request, peers: peerUsage, on: loop)
            return cluster.and(samples.and(reports)).flatMap { cluster, own in
                background.runIfActive(eventLoop: loop) {
                    var survey = makeSurvey(cluster.0, hasQuorum: cluster.1, metrics: own.0)
                    survey.usage = usage.merged(own.1)
                    return survey.json()
                }
            }
        }.futureResult
    }

    private func sample(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        background.runIfActive(eventLoop: loop) { metrics.metricsText() }
    }

    private func makeSurvey(
        _ members: [MemberCondition], hasQuorum: Bool, metrics: ([UInt8], [UInt8])
    ) -> MemberSurvey {
        MemberSurvey(
            members: members,
            localID: handler.members.localID.rawValue, alarms: handler.v3.alarms.list(.none),
            hasQuorum: hasQuorum, metrics: metrics,
            certificateFiles: [config.clientTLS, config.peerTLS].flatMap {
                [$0.certFile, $0.clientCertFile, $0.trustedCAFile]
            }, unixSeconds: CivilDate(SystemClock().now().wall).unixSeconds)
    }
}
