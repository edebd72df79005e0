//  Lets the systemd service use new files, and finds out what has become of it.

import EtcdClient
import EtcdConfig
import EtcdDataDirectory
import EtcdDiagnosis
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore

struct ServiceControl {
    private static let name: String = "etcd-swift"
    private static let patience: Duration = .seconds(30)
    /// The time in which a member finds a running cluster.
    private static let waitingTime: Duration = .seconds(3)

    let file: MemberFile
    /// Whether the member is set to stay a learner.
    let staysLearner: Bool

    /// Throws if a volume that the service requires is not mounted, which would hide its data.
    static func checkVolumes() throws(ToolError) {
        let required = ShellCommand(["systemctl", "show", "-p", "Requires", name]).output
        // systemd quotes a name with an escape, and doubles its backslashes.
        let units = required.trimmingPrefix("Requires=").split(whereSeparator: \.isWhitespace)
            .map { $0.withoutQuotes.replacing("\\\\", with: "\\") }
        for unit in units
        where unit.hasSuffix(".mount")
            && !ShellCommand(["systemctl", "is-active", "--", unit]).hasSucceeded
        {
            throw ToolError("the service needs \(unit), which is not mounted; mount it first")
        }
    }

    /// Enables the service, and starts it unless it runs. Throws if the member fails.
    ///
    /// - Returns: whether it has started the member.
    func apply(restarts: Bool) async throws -> Bool {
        try systemctl("enable")
        let (state, _) = try status()
        if state == "running", !restarts {
            try systemctl("reload")
            try await confirmRenewal()
            return false
        }
        // Otherwise an old failure would look like the result, and systemd might limit the starts.
        if restarts || state == "auto-restart" { try systemctl("stop") }
        _ = try? systemctl("reset-failed")
        try systemctl("start", "--no-block")
        try await awaitStart()
        return true
    }

    /// - Parameter name: the name of this member's files for the port that it calls.
    private func options(as name: String) -> TLSOptions {
        var options = TLSOptions()
        let directory = MemberConfiguration.Paths.packaged.tls
        options.trustedCAFile = "\(directory)/\(name == "peer" ? "peer-ca" : "ca").crt"
        options.clientCertificateFile = "\(directory)/\(name).crt"
        options.clientKeyFile = "\(directory)/\(name).key"
        return options
    }

    /// Returns the serial number of the certificate at a port; `nil` if it does not respond.
    private func presentedSerial(at url: String, as name: String) async -> SerialNumber? {
        await CertificateSummary.presented(at: url, options(as: name))?.serial
    }

    /// Returns why the member does not serve reads yet, as while it is a learner; `nil` if it does.
    private func readFailure() async throws(TLSError) -> String? {
        var settings = ClientSettings(endpoints: [file.settings.own.clientURL])
        settings.tls = options(as: "member")
        let client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        defer { client.close() }
        var read = RangeRequest(key: Bytes("_"), keysOnly: true)
        read.serializable = staysLearner
        do throws(GRPCStatus) {
            try await client.call(read, timeout: .seconds(2))
            return nil
        } catch {
            return error.message
        }
    }

    private func confirmRenewal() async throws(ToolError) {
        let own = file.settings.own
        for (url, name, pair) in [
            (own.clientURL, "member", file.member), (own.peerURL, "peer", file.peer),
        ]
        where await presentedSerial(at: url, as: name) != pair.certificate.serial {
            throw ToolError(
                "\(url) does not present the new certificate; see journalctl -u \(Self.name)")
        }
        ToolOutput.write("\(own.name) presents these certificates, and was not restarted\n")
    }

    /// Returns when the member serves, or waits only because other members do not run yet.
    private func awaitStart() async throws {
        let own = file.settings.own
        let start = ContinuousClock.now
        while true {
            try await Task.sleep(for: .milliseconds(200))
            var (state, text) = try status()
            if state == "running" {
                guard let failure = try await readFailure() else {
                    return ToolOutput.write("\(own.name) serves clients\n")
                }
                text = failure
            }
            let isLate = .now > start + Self.patience
            if ["failed", "auto-restart"].contains(state) || state == "dead" && isLate {
                let log = ShellCommand(["journalctl", "-t", Self.name, "-o", "cat", "-n", "4"])
                throw ToolError(
                    "the member has ended; the last lines of its log are:\n\(log.output)")
            }
            let wait = await MemberWait.ofLocalMember(at: own.clientURL)
            let reason = (wait?.reason ?? text).printable
            if .now > start + Self.waitingTime, wait?.situation == .noMajority,
                wait?.activity != .joining,
                wait?.cause == nil, TLSFailure.Cause(of: reason) == nil,
                let absent = await absentPeers()
            {
                return ToolOutput.write("\(own.name) has started, and waits for \(absent)\n")
            }
            if .now > start + Self.waitingTime, wait?.situation == .wrongSettings,
                wait?.activity == .forming
            {
                return ToolOutput.write(
                    "\(own.name) has started, and waits until all machines have installed their "
                        + "newest file: \(reason)\n")
            }
            guard isLate else { continue }
            throw ToolError(
                "\(own.name) does not serve yet, and keeps trying: \(reason)\n"
                    + "See cluster.md#if-the-cluster-does-not-serve.")
        }
    }

    /// Names the other members whose peer ports do not respond; `nil` if all respond.
    private func absentPeers() async -> String? {
        var absent: [String] = []
        for peer in file.settings.members where peer != file.settings.own {
            guard await presentedSerial(at: peer.peerURL, as: "peer") == nil else { continue }
            absent.append("\(peer.name) at \(peer.address)")
        }
        return absent.isEmpty ? nil : absent.joined(separator: ", ")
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
