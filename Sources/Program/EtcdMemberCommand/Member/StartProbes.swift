//  Fails the probes of a member whose replica runs, but which may not serve clients yet.

import EtcdAdmission
import EtcdAuth
import EtcdHTTPServer
import EtcdNet
import NIOCore
import NIOHTTP1

/// A handler of the metrics ports. Until `LossWait` and `AuthSetup` have ended, it fails all probes
/// except those for liveness.
struct StartProbes: HTTPHandler {
    let local: LocalMember
    /// `nil` if the member may serve without authentication.
    let auth: AuthStore?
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
        if local.isServing || ["/livez", "/metrics"].contains(where: target.hasPrefix) {
            return nil
        }
        if local.loss.reason != nil {
            return "the member waits in the situation lost-data; see troubleshooting.md#lost-data"
        }
        if auth?.isEnabled == false { return "authentication is not enabled yet" }
        // A new member that only lacks a quorum passes this probe, as with etcd.
        if local.loss.state == nil || target.contains("serializable=true") { return nil }
        return "the member serves no clients yet"
    }
}
