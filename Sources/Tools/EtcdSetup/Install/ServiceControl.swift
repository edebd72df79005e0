//  Lets the systemd service use new files, and finds out what has become of it.

import EtcdDataDirectory
import EtcdDiagnosis
import EtcdTLS
import EtcdToolSupport
import RuntimeCore

struct ServiceControl {
    private static let name: String = "etcd-swift"
    private static let patience: Duration = .seconds(30)
    /// How long a member must wait for its peers before that counts as the result.
    private static let waitingTime: Duration = .seconds(3)

    private let file: MemberFile

    init(_ file: MemberFile) { self.file = file }

    /// Enables the service, and starts it unless it runs. Throws if the member fails.
    func apply(restarts: Bool) async throws {
        try systemctl("enable")
        let (state, _) = try status()
        if state == "running", !restarts {
            try systemctl("reload")
            return try await confirmRenewal()
        }
        // Otherwise an old failure would look like the result, and systemd might limit the starts.
        if restarts || state == "auto-restart" { try systemctl("stop") }
        _ = try? systemctl("reset-failed")
        try systemctl("start", "--no-block")
        try await awaitStart()
    }

    private func confirmRenewal() async throws(ToolError) {
        let own = file.settings.own
        var options = TLSOptions()
        for (url, name, pair) in [
            (own.clientURL, "member", file.member), (own.peerURL, "peer", file.peer),
        ] {
            options.clientCertificateFile = "\(MemberConfiguration.Paths.packaged.tls)/\(name).crt"
            options.clientKeyFile = "\(MemberConfiguration.Paths.packaged.tls)/\(name).key"
            guard await CertificateList.presentedEnd(at: url, options) == pair.certificate.end
            else {
                throw ToolError(
                    "\(url) does not present the new certificate; see journalctl -u \(Self.name)")
            }
        }
        ToolOutput.write("\(own.name) presents these certificates, and was not restarted\n")
    }

    private func awaitStart() async throws {
        let own = file.settings.own
        let start = ContinuousClock.now
        var waitingSince: ContinuousClock.Instant?
        while true {
            try await Task.sleep(for: .milliseconds(200))
            let (state, text) = try status()
            if state == "running" { return ToolOutput.write("\(own.name) serves clients\n") }
            let isLate = .now > start + Self.patience
            if ["failed", "auto-restart"].contains(state) || state == "dead" && isLate {
                let log = ShellCommand(["journalctl", "-u", Self.name, "-o", "cat", "-n", "8"])
                throw ToolError("the service does not start; its log ends with:\n\(log.output)")
            }
            let wait = await MemberWait.ofLocalMember(at: own.clientURL)
            let lacksPeers = wait?.situation == .noMajority && wait?.activity == .forming
            waitingSince = lacksPeers ? waitingSince ?? .now : nil
            guard isLate || waitingSince.map({ .now > $0 + Self.waitingTime }) == true else {
                continue
            }
            let reason = (wait?.reason ?? text).printable
            if let situation = wait?.situation,
                !lacksPeers || wait?.cause != nil || TLSFailure.Cause(of: reason) != nil
            {
                throw ToolError(
                    "\(own.name) runs, but cannot serve: \(reason); see troubleshooting.md#\(situation.rawValue)"
                )
            }
            return ToolOutput.write(
                "\(own.name) has started, and \(lacksPeers ? "waits for the other members" : "does not serve yet"): \(reason)\n"
            )
        }
    }

    /// Returns the `SubState` of the service, and the status that the member has reported.
    private func status() throws(ToolError) -> (state: String, text: String) {
        let lines = try systemctl("show", "-p", "SubState", "-p", "StatusText").split(
            separator: "\n")
        func value(_ name: String) -> String {
            String(lines.first { $0.hasPrefix("\(name)=") }?.dropFirst(name.count + 1) ?? "")
        }
        return (value("SubState"), value("StatusText"))
    }

    @discardableResult
    private func systemctl(_ words: String...) throws(ToolError) -> String {
        let command = ShellCommand(["systemctl"] + words + [Self.name])
        guard command.hasSucceeded else {
            throw ToolError("systemctl \(words[0]) has failed: \(command.output)")
        }
        return command.output
    }
}
