//  Reports the progress of a startup that takes long.

package import EtcdAdmission
import EtcdMembership
package import EtcdProcessSupport
package import EtcdReplica
package import Logging
package import NIOCore
import Raft
import RuntimeCore

/// Logs the progress of a slow startup every ten seconds, and sends it to systemd as the status.
package struct StartProgress: Sendable {
    private static let seconds = 10

    private let loop: any EventLoop
    private let systemd: ServiceManager
    private let logger: Logger

    package init(loop: any EventLoop, systemd: ServiceManager, logger: Logger) {
        self.loop = loop
        self.systemd = systemd
        self.logger = logger
    }

    /// Runs `body` and reports its progress. Extends systemd's startup timeout meanwhile.
    ///
    /// - Parameters:
    ///   - step: the log message, such as `reading the database`.
    ///   - total: the size of the files that `body` reads or copies; 0 if it is not known.
    func during<Result, Failure: Error>(
        _ step: String, of total: Int, _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let start = ProcessedBytes.total
        let interval = TimeAmount.seconds(Int64(Self.seconds))
        let reports = loop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in
            let done = ProcessedBytes.total - start
            let percent = total > 0 ? "\(min(99, 100 * done / total))%" : SizeText.text(done)
            logger.info("\(step)", metadata: ["progress": "\(percent)"])
            systemd.starting(status: "\(step): \(percent)", moreSeconds: 6 * Self.seconds)
        }
        defer { reports.cancel() }
        return try body()
    }

    /// Reports how far the started member has caught up, until it serves clients.
    package func reportCatchingUp(of replica: Replica, _ local: LocalMember) async {
        while (try? await Task.sleep(for: .seconds(Self.seconds))) != nil, !local.isServing {
            // A member that waits is not catching up, and its status must keep the reason.
            guard local.situation == nil else {
                systemd.extendStart()
                continue
            }
            let status = replica.status
            // `PromotionDriver` reports the progress of learners.
            if replica.members.isLocalLearner || status.leader == .none { continue }
            let text = "catching up with the cluster"
            logger.info(
                "\(text)",
                metadata: [
                    "applied-index": "\(status.applied)", "committed-index": "\(status.committed)",
                ])
            systemd.status(text)
        }
    }
}
