//  `setup install`, which gives a machine the certificates and the settings of its member.

import CommandLineParser
import EtcdConfig
import EtcdDataDirectory
import EtcdNet
import EtcdToolSupport
import EtcdTools
import Glibc
import NIOCore
import RuntimeCore
import RuntimePosix
import X509

struct Installation {
    private let program: String
    private let fileName: String
    private let file: MemberFile
    private let target: InstallTarget
    /// The variables of the member before the installation.
    private let before: [String: String]
    private let files: PosixFileSystem = PosixFileSystem()
    private let now: Int = CivilDate(SystemClock().now().wall).unixSeconds

    init(_ invocation: ToolInvocation) throws {
        program = invocation.program
        fileName = invocation.arguments[0]
        let bytes = try files.readToEnd(fileName)
        do {
            file = try MemberFile(bytes)
        } catch {
            throw ToolError(
                "cannot use \(fileName) as the file of a member: \(ToolError(any: error).message)")
        }
        try file.checkDates(now: now)
        target =
            try invocation.isGiven("to")
            ? InstallTarget(directory: invocation.text("to")) : InstallTarget()
        before = try target.variables().filter { !$0.value.isEmpty }
    }

    private var own: MemberPlace { file.settings.own }

    func run() async throws {
        let place = parentPath(of: target.settingsFile)
        guard let lock = try? DirectoryLock(place) else {
            throw ToolError("another process is using \(place); try again when it has ended")
        }
        defer { withExtendedLifetime(lock) {} }
        if target.service != nil { try ServiceControl.checkVolumes() }
        let data = DataDirectory(
            root: target.resolve(before["ETCD_DATA_DIR"] ?? target.paths.data),
            walDirectory: target.resolve(before["ETCD_WAL_DIR"] ?? ""))
        let hasData = try [data.wal, data.snapshots].contains {
            try files.info($0) != nil && !files.list($0).isEmpty
        }
        let trusted =
            try before["ETCD_PEER_TRUSTED_CA_FILE"].map {
                try Certificate.inFile(target.resolve($0))
            } ?? []
        let isSameCluster = trusted.contains { $0.publicKey == file.peerAuthority.publicKey }
        let isUpdate =
            isSameCluster && before["ETCD_NAME"] == own.name
            && before["ETCD_INITIAL_ADVERTISE_PEER_URLS"] == own.peerURL
        if hasData, !isUpdate { try checkIdentity(of: data, hasAuthority: !trusted.isEmpty) }
        if target.service != nil { try checkAddress() }
        try isUpdate ? checkUpdate() : checkConflicts()
        let plan = try InstallPlan(
            file, name: fileName, to: target, before: before, isUpdate: isUpdate)
        try write(plan)
        let certificate = file.member.certificate
        let end = CivilDate(unixSeconds: certificate.end).text()
        ToolOutput.write("installed \(own.name), with certificates until \(end)\n")
        let lag = certificate.start + KeyPair.leadSeconds - now
        if lag >= 60 {
            ToolOutput.writeError(
                "warning: this machine's clock is at least \(lag / 60) min behind the one that "
                    + "made \(fileName.printable); synchronize the clocks\n")
        }
        let changed = isUpdate ? plan.changedSettings.joined(separator: ", ") : ""
        if !changed.isEmpty { ToolOutput.write("changed these settings: \(changed)\n") }
        let restartAdvice = "RESTART the member to apply the settings, while all others are healthy"
        guard target.service != nil else {
            ToolOutput.write(startAdvice(place, isUpdate: isUpdate))
            return ToolOutput.write(changed.isEmpty ? "" : "if it runs, \(restartAdvice)\n")
        }
        // A member with data needs no new list of members, but one that waits to bootstrap does.
        let restarts =
            try !isUpdate || !hasData && target.variables().filter { !$0.value.isEmpty } != before
        let promotes = (try? GoSyntax.bool(before["ETCD_AUTO_PROMOTE_LEARNERS"] ?? "true")) ?? true
        let control = ServiceControl(file: file, staysLearner: !promotes)
        if try await !control.apply(restarts: restarts), !changed.isEmpty {
            ToolOutput.write("\(restartAdvice): systemctl restart etcd-swift\n")
        }
        ToolOutput.write("delete \(fileName.printable), which has the keys of this member\n")
    }

    // MARK: Checks

    /// Throws unless the data is that of this member, on a machine that has lost its certificates.
    private func checkIdentity(of data: DataDirectory, hasAuthority: Bool) throws(ToolError) {
        let configured = before["ETCD_INITIAL_ADVERTISE_PEER_URLS"]
        let stored = configured == nil ? data.storedIdentity() : nil
        let name = stored?.name ?? before["ETCD_NAME"] ?? "default"
        let url = stored?.peerURLs.joined(separator: ",") ?? configured ?? "localhost"
        let isSamePlace = name == own.name && url == own.peerURL
        let hasToken = before["ETCD_INITIAL_CLUSTER_TOKEN"] == file.settings.token
        if isSamePlace, !hasAuthority, configured == nil || hasToken { return }
        let other = isSamePlace ? "another cluster" : "\(own.name) at \(own.peerURL)"
        throw ToolError(
            "\(data.root) has the data of \(name) at \(url), but \(fileName) is for \(other); "
                + "nothing was changed. Take the right file, or see cluster.md#if-install-refuses")
    }

    private func checkAddress() throws {
        let found: [String]
        switch HostAddresses.lookUp(own.address) {
        case .success(let addresses): found = addresses
        case .failure(let failure):
            throw ToolError("\(fileName) is for \(own.name) at \(own.address): \(failure)")
        }
        let local = try System.enumerateDevices().compactMap { $0.address?.ipAddress }
        if found.contains(where: { $0.hasPrefix("127.") || local.contains($0) }) { return }
        let shown = local.filter { !$0.hasPrefix("127.") && $0 != "::1" && !$0.hasPrefix("fe80") }
        let right = file.settings.members.first {
            HostAddresses.resolve($0.address).contains(where: local.contains)
        }
        throw ToolError(
            "\(fileName) is for \(own.name) at \(own.address), but this machine has the addresses "
                + "\(shown.joined(separator: ", ")); "
                + (right.map { "install \($0.name).tar here" }
                    ?? "if the file has the wrong address, make new files with: \(program) setup "
                    + "member DIR \(own.name)=ADDRESS"))
    }

    private func checkConflicts() throws(ToolError) {
        guard let key = ClusterSettings.conflict(in: before) else { return }
        throw ToolError("the member has the setting \(key); delete it, and run this command again")
    }

    private func checkUpdate() throws {
        guard target.service != nil else { return }
        // A running member would go on with the old value.
        for setting in file.settings.assignments(in: target.paths)
        where setting.occasion == .always && before[setting.key] != setting.value {
            throw ToolError(
                "the member's \(setting.key) is not \"\(setting.value)\"; set it, restart the "
                    + "member, and run this command again")
        }
    }

    // MARK: Files

    /// Replaces the files, and takes that back unless `config check` passes with them.
    private func write(_ plan: InstallPlan) throws {
        try target.createTLSDirectory()
        var changes = plan.changes
        var undo = try changes.inverse()
        do {
            try changes.commit()
            let effective = try target.variables()
            if let setting = plan.written.first(where: { $1 != nil && effective[$0] != $1 }) {
                throw ToolError("the unit overrides \(setting.key); see systemctl cat etcd-swift")
            }
            let check = ShellCommand([
                "env", "-i", "PATH=" + (ProcessEnvironment.variables["PATH"] ?? "/usr/bin:/bin"),
                files.resolved("/proc/self/exe") ?? program, "config", "check", "--config-file",
                target.settingsFile,
            ])
            guard check.hasSucceeded else { throw ToolError(check.output) }
            if !check.output.hasPrefix("configuration: no problems") {
                ToolOutput.writeError(check.output)
            }
        } catch {
            try undo.commit()
            throw ToolError("nothing was installed: \(ToolError(any: error).message)")
        }
    }

    private func startAdvice(_ directory: String, isUpdate: Bool) -> String {
        let settings = "--config-file \(target.settingsFile.shellWord)"
        let user = "\(target.owner?.user ?? geteuid()):\(target.owner?.group ?? getegid())"
        // Docker reads the fields of a mount as CSV.
        let fields = ["src=\(directory)", "dst=\(directory)"].map { field in
            field.contains(where: ",\"".contains)
                ? "\"\(field.replacing("\"", with: "\"\""))\"" : field
        }
        let mount = "type=bind," + fields.joined(separator: ",")
        return (isUpdate ? "a running member uses them for new connections; otherwise, " : "")
            + "start the member at \(own.address) with one of:\n  \(program) \(settings)\n"
            + "  docker run -d --name \(own.name) --restart unless-stopped --network host "
            + "--user \(user) --mount \(mount.shellWord) "
            + "--env ETCD_CONFIG_FILE=\(target.settingsFile.shellWord) etcd-swift\n"
    }
}
