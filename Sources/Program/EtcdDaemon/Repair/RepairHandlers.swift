//  What a member serves for repairs: to its peers, and to probes while it cannot serve clients.

import EtcdAdmission
import EtcdDataDirectory
import EtcdHTTPServer
import EtcdMembership
import EtcdPeerServices
import EtcdRequests
import EtcdServer
import EtcdStartup
import EtcdTransport
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

/// Reports a member under repair as alive, so that no supervisor interrupts it, and as not ready.
struct RepairProbes: HTTPHandler {
    let repair: MemberRepair

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        switch head.target.prefix(while: { $0 != "?" }) {
        case "/livez": responder.respond(200, "ok\n")
        case "/metrics":
            var text = MetricsText()
            repair.write(into: &text)
            responder.respond(200, String(decoding: text.bytes, as: UTF8.self))
        default: responder.respond(503, "the member is being repaired\n")
        }
    }
}

/// Adds the paths of repairs to a handler of the peer port. etcd responds to them with 404.
struct RepairPeerHandler: HTTPHandler {
    /// Followed by the id of the caller. The response is a `RepairReport`.
    static let statePath = "/members/repair/"
    static let clusterHeader = "X-Etcd-Cluster-ID"

    let next: any HTTPHandler
    let repair: MemberRepair
    /// `nil` while no replica exists.
    var parts: MemberComponents?

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        guard head.method == "POST", head.target == DatabaseDelivery.deliveryPath,
            let token = head.headers.first(name: DatabaseDelivery.tokenHeader),
            repair.status.withLock({ $0.token == token && $0.token.take() != nil })
        else { return next.plan(for: head, responder: responder) }
        let files = SnapshotDirectory(
            path: DataDirectory(repair.config).snapshots, fileSystem: PosixFileSystem())
        return .stream(DatabaseReceiver(files: files, responder: responder))
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        if head.method == "GET", head.target.hasPrefix(Self.statePath) {
            responder.respond(200, report(for: caller(of: head, after: Self.statePath)).text)
        } else if head.method == "POST", head.target.hasPrefix(DatabaseDelivery.requestPath),
            let parts, let caller = caller(of: head, after: DatabaseDelivery.requestPath),
            let token = head.headers.first(name: DatabaseDelivery.tokenHeader)
        {
            deliverDatabase(to: caller, token: token, parts, responder)
        } else {
            next.handle(head, body: body, responder: responder)
        }
    }

    /// Returns the id that follows `path`, if the request is for the cluster of a running member.
    private func caller(of head: EtcdHTTPServer.HTTPRequestHead, after path: String) -> MemberID? {
        guard let cluster = parts?.replica.members.clusterID,
            head.headers.first(name: Self.clusterHeader) == String(cluster, radix: 16)
        else { return nil }
        return UInt64(head.target.dropFirst(path.count), radix: 16).map { MemberID($0) }
    }

    private func report(for caller: MemberID?) -> RepairReport {
        var report = RepairReport()
        (report.state, report.holdings, report.hasConflict) = repair.status.withLock {
            ($0.state, $0.holdings, $0.record.conflict != nil)
        }
        report.canWrite = false
        guard let parts else { return report }
        report.holdings = parts.holdings
        report.canWrite = parts.replica.status.leader != .none && parts.handler.writeFault == nil
        report.acknowledgement = caller.flatMap(parts.replica.status.acknowledgement)
        return report
    }

    private func deliverDatabase(
        to id: MemberID, token: String, _ parts: MemberComponents, _ responder: any HTTPResponder
    ) {
        let loop = responder.eventLoop
        let member = MemberQueries(handler: parts.handler, loop: loop)
        loop.makeFutureWithTask {
            try await parts.transport.deliverDatabase(to: id, token: token, from: member)
        }.assumeIsolated().whenComplete { result in
            switch result {
            case .success: responder.respond(200, "")
            case .failure(let error): responder.respond(503, "\(error)")
            }
        }
    }
}

extension HTTPResponder {
    fileprivate func respond(_ status: Int, _ text: String) {
        respond(
            status: status, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: text))
    }
}
