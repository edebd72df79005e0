//  /version, /metrics and /debug/vars (Protocol/http-v2.md 8).

import EtcdAuth
import EtcdHTTPServer
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import JSON
import NIOCore
import Raft
import RuntimeCore

struct OperationsHandler: Sendable {
    let handler: RequestHandler
    let metrics: SharedPage
    let processDetails: @Sendable () -> ProcessDetails
    let logLevel: (any LogLevelControl)?

    /// Serves `PUT /config/local/log` of etcd up to 3.4, with the body `{"Level":"DEBUG"}`.
    func changeLogLevel(_ exchange: Exchange, body: Bytes) {
        guard exchange.allows(["PUT"]) else { return }
        guard let wanted = try? JSONValue.parse(body) else {
            return exchange.respondPlain(status: 400, text: "Invalid json body")
        }
        let text = (wanted["Level"] ?? wanted["level"])?.text ?? ""
        guard let logLevel, logLevel.setLevel(text) else {
            return exchange.respondPlain(status: 400, text: "Invalid log level \"\(text)\"")
        }
        exchange.respondEmpty(status: 204)
    }

    func serveVersion(_ exchange: Exchange) {
        guard exchange.allows(["GET"]) else { return }
        exchange.respond(
            status: 200, contentType: ContentType.json, body: handler.versions.versionJSON())
    }

    func serveMetrics(_ exchange: Exchange) {
        metrics.serve(
            exchange.head, exchange.client.responder, headers: exchange.client.headers([]))
    }

    /// Serves the metrics of the locked-out clients with their addresses.
    func serveLockouts(_ exchange: Exchange) {
        guard exchange.allows(["GET"]) else { return }
        var text = MetricsText()
        // Without authentication, the caller need not be root.
        handler.authLog.lockedOut.write(into: &text, withClients: handler.v3.auth.isEnabled)
        exchange.respond(status: 200, contentType: ContentType.metrics, body: text.bytes)
    }

    func serveVariables(_ exchange: Exchange) {
        guard exchange.allows(["GET"]) else { return }
        let info = processDetails()
        var body = Array("{\n\"cmdline\": ".utf8)
        JSONValue.writeStrings(info.commandLine, into: &body)
        let text =
            ",\n\"file_descriptor_limit\": \(info.fileDescriptorLimit)"
            + ",\n\"memstats\": \(info.memoryJSON)"
            + ",\n\"raft.status\": \(raftStatusJSON)\n}\n"
        body += Array(text.utf8)
        exchange.respond(status: 200, contentType: ContentType.jsonUTF8, body: body)
    }

    private var raftStatusJSON: String {
        let status = handler.status
        return "{\"id\":\"\(handler.members.localID)\",\"term\":\(status.term),"
            + "\"commit\":\(status.committed),\"lead\":\"\(status.leader)\","
            + "\"raftState\":\"\(status.raftState.statisticsText)\","
            + "\"applied\":\(status.applied)}"
    }
}

/// Changes the log level of a running member. Callable from any thread.
package protocol LogLevelControl: Sendable {
    /// Sets the log level. Returns false for an unknown level.
    func setLevel(_ word: String) -> Bool
}
