//  Fails the probes of a member whose replica runs, but which may not serve clients yet.

import EtcdHTTPServer
import EtcdNet
import EtcdReplica
import NIOCore
import NIOHTTP1

/// A handler of the metrics ports. Until the member accepts clients, it fails all probes except
/// those for liveness.
struct StartProbes: HTTPHandler {
    let status: ReplicaStatus
    let next: any HTTPHandler

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        next.plan(for: head, responder: responder)
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        guard let fault = fault(for: head.target) else {
            return next.handle(head, body: body, responder: responder)
        }
        responder.respond(
            status: 503, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: #"{"health":"false","reason":"\#(fault)"}"#))
    }

    private func fault(for target: String) -> String? {
        guard case .starting(let wait)? = status.refusal(of: .acceptClients),
            !["/livez", "/metrics"].contains(where: target.hasPrefix)
        else { return nil }
        return switch wait {
        case .lostData:
            "the member waits in the situation lost-data; see troubleshooting.md#lost-data"
        case .authentication: "authentication is not enabled yet"
        case .checks where !target.contains("serializable=true"): "the member serves no clients yet"
        // A new member that only lacks a quorum passes this probe, as with etcd.
        case .checks, .quorum: nil
        }
    }
}
