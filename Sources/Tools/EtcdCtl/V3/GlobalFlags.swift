//  The flags of all commands, and their variables.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

enum GlobalFlags {
    /// The flags that every command accepts. Help texts omit them, and `etcdctl options` lists
    /// them.
    static let all: [ToolFlag] = {
        let own: [ToolFlag] = [
            .text(
                "write-out", "set the output format (fields, json, protobuf, simple, table)",
                shorthand: "w", initial: "simple", choices: Output.Format.allCases.map(\.rawValue)),
            .boolean("hex", "print byte strings as hex encoded strings"),
            .boolean("debug", "enable client-side debug logging"),
            .text(
                "discovery-srv",
                "domain name to query for SRV records describing cluster endpoints",
                shorthand: "d"),
            .text("discovery-srv-name", "service name to query when using DNS discovery"),
            .boolean(
                "insecure-discovery", "accept insecure SRV records describing cluster endpoints",
                initial: true),
        ]
        return (own + ClientFlags.all).map { $0.hidden() }
    }()

    /// The output of `etcdctl options`.
    static var help: String {
        "The following options can be passed to any command:\n\n"
            + ToolPath.lines(all.map { $0.hidden(false) })
    }

    /// Sets flags from variables such as `ETCDCTL_ENDPOINTS`.
    ///
    /// - Throws: if a variable and its flag are both given, with exit code 1.
    static func readVariables(into invocation: inout ToolInvocation) throws(ToolError) {
        let known = Set(
            all.map { ClientFlags.variable($0.name) }
                + ["ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"])
        let given = all.filter { invocation.isGiven($0.name) }.map { ClientFlags.variable($0.name) }
        for name in ProcessEnvironment.variables.keys.sorted() where name.hasPrefix("ETCDCTL_") {
            if given.contains(name) {
                throw ToolError(
                    "conflicting environment variable \(name) is shadowed by corresponding "
                        + "command-line flag (either unset environment variable or disable flag)")
            }
            if !known.contains(name) {
                // The value is not logged, because it may be a password under a misspelled name.
                ToolOutput.log(
                    "warn", "unrecognized environment variable", ["environment-variable": name])
            }
        }
        ClientFlags.readVariables(all, into: &invocation)
        if invocation.isOn("debug") {
            for flag in all.sorted(by: { $0.name < $1.name }) {
                ToolOutput.writeError(
                    "\(ClientFlags.variable(flag.name))=\(invocation.shown(flag))\n")
            }
        }
    }

    /// Returns `--endpoints`, or those that the SRV records of `--discovery-srv` name.
    static func endpoints(_ invocation: ToolInvocation) async throws(ToolError) -> [String] {
        let domain = invocation.text("discovery-srv")
        if domain.isEmpty { return invocation.list("endpoints") }
        let found = try await ClientRecords.endpoints(
            domain: domain, name: invocation.text("discovery-srv-name"))
        if invocation.isOn("insecure-discovery") { return found }
        let secure = ClientRecords.secure(found)
        return secure.isEmpty ? invocation.list("endpoints") : secure
    }
}

extension ToolInvocation {
    /// The value of a flag as Go prints it, without credentials.
    fileprivate func shown(_ flag: ToolFlag) -> String {
        if ["auth-jwt-token", "password", "user"].contains(flag.name), !text(flag.name).isEmpty {
            return Secrets.mask
        }
        return switch flag.kind {
        case .list: "[\(text(flag.name))]"
        case .duration: DurationText.text(nanoseconds: UInt64(clamping: nanoseconds(flag.name)))
        case .boolean: String(isOn(flag.name))
        case .signed: String(signed(flag.name))
        case .text, .unsigned: text(flag.name)
        }
    }
}
