//  The metrics of a member that come from the file system: free space, and its credentials.

import EtcdAdmissionIO
import EtcdAuth
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdTLS
import RuntimeCore
import RuntimePosix

/// Measures the free disk space, looks for the files, and checks the password for joins.
///
/// These can block, so they run once a second on a thread of their own, and `/metrics` shows the
/// latest results. Callable from any thread.
final class FileChecks: Sendable {
    private struct PasswordComparison {
        let password: String
        let hash: Bytes
        let matches: Bool
    }

    private let config: ServerConfig
    private let handler: RequestHandler
    private let availableBytes = Locked<[(labels: String, value: Double)]>([])
    private let lacksFiles = Locked(false)
    /// Whether the password of `--join-user`, or else that of root, would let the member join.
    private let isPasswordValid = Locked(true)
    /// The last comparison, so that bcrypt runs only after the password or its hash has changed.
    private let comparison = Locked<PasswordComparison?>(nil)

    init(config: ServerConfig, handler: RequestHandler) {
        self.config = config
        self.handler = handler
    }

    /// Repeats the checks until the task is cancelled. A disk that hangs does not delay that.
    func run(on thread: any BackgroundPool) async {
        let (rounds, round) = AsyncStream.makeStream(of: Void.self)
        let check: @Sendable () -> Void = { [self] in
            measureDisks()
            let isValid = acceptsPassword()
            isPasswordValid.withLock { $0 = isValid }
            round.yield()
        }
        thread.submit(check)
        for await _ in rounds {
            guard (try? await Task.sleep(for: .seconds(1))) != nil else { return }
            thread.submit(check)
        }
    }

    func write(into text: inout MetricsText) {
        text.family(
            "etcd_swift_disk_available_bytes",
            "The free space on the file system of the database, and on that of the WAL.",
            type: "gauge", availableBytes.withLock { $0 })
        text.gauge(
            "etcd_swift_disk_full", "1 while this member rejects writes because a disk is full.",
            handler.status.isStorageFull ? 1 : 0)
        text.gauge(
            "etcd_swift_files_missing", "1 if the database or the WAL directory no longer exists.",
            lacksFiles.withLock { $0 } ? 1 : 0)
        text.gauge(
            "etcd_swift_repair_login_missing",
            "1 if this member lacks the credentials that it needs to rejoin under a new ID.",
            config.repairsItself && handler.members.list.count > 1 && lacksLogin() ? 1 : 0)
        text.gauge(
            "etcd_swift_join_user_invalid",
            "1 if --join-user lacks the role root, or its password is wrong or cannot be read.",
            config.joining.user.isEmpty || isPasswordValid.withLock { $0 } ? 0 : 1)
    }

    private func measureDisks() {
        let directory = DataDirectory(config)
        let samples = [("data", directory.snapshots), ("wal", directory.wal)].compactMap {
            name, path in
            PosixFileSystem().availableBytes(at: path).map {
                (labels: "directory=\"\(name)\"", value: Double($0))
            }
        }
        availableBytes.withLock { $0 = samples }
        let isMissing = try? [directory.database, directory.wal].contains {
            try PosixFileSystem().info($0) == nil
        }
        lacksFiles.withLock { $0 = isMissing == true }
    }

    /// Returns false if the cluster would not let the member's password change the membership.
    private func acceptsPassword() -> Bool {
        let auth = handler.v3.auth
        let hasUser = !config.joining.user.isEmpty
        let user = hasUser ? config.joining.user : "root"
        guard auth.isEnabled else { return true }
        guard auth.hasRole(user, "root"), let hash = try? auth.credentials(of: user).hash,
            let password = try? hasUser
                ? config.joining.readPassword() : config.rootPassword?.read()
        else { return false }
        if let last = comparison.withLock({ $0 }), last.password == password, last.hash == hash {
            return last.matches
        }
        let latest = PasswordComparison(
            password: password, hash: hash, matches: PasswordHash.matches(password, hash))
        comparison.withLock { $0 = latest }
        return latest.matches
    }

    /// Returns whether peers with the same settings would need a user or a client certificate that
    /// this member does not have.
    private func lacksLogin() -> Bool {
        let tls = config.clientTLS
        let path = tls.clientCertFile.isEmpty ? tls.certFile : tls.clientCertFile
        let certificate = path.isEmpty ? nil : (try? CertificateSummary.read(path))?.first
        let caller = CallContext(commonName: tls.clientCertAuth ? certificate?.name : nil)
        return !tls.trustedCAFile.isEmpty && certificate?.permitsClients == false
            || config.joining.user.isEmpty && handler.access.denial(.administrator, caller) != nil
                && !(config.rootPassword != nil && handler.v3.auth.isEnabled
                    && isPasswordValid.withLock { $0 })
    }
}
