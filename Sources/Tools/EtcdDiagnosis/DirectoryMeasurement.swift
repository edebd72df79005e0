//  Measures the data directory of a stopped member, without changing it.

import CommandLineParser
import EtcdBackend
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdNet
import EtcdProto
import EtcdStateMachine
import EtcdTLS
import EtcdToolSupport
import EtcdTools
import EtcdWAL
import RuntimeCore
import RuntimePosix

/// Collects the measurements for `diagnose --data-dir` and `diagnose --config-file`.
enum DirectoryMeasurement {
    /// Reads all files of the directory. With `--config-file`, also checks those settings and their
    /// certificates.
    static func run(_ invocation: ToolInvocation) async throws(ToolError) -> Measurements {
        let member = try InstalledMember(invocation)
        let file = invocation.text("config-file")
        let loaded = file.isEmpty ? nil : try settings(file, member.settings?.environment ?? [:])
        let config = member.settings?.config
        let directory = try member.directory()
        var found = Measurements()
        found.now = Int(SystemClock().now().wall.unixNanoseconds / 1_000_000_000)
        found.directory = directory.root
        found.peerPortAccess = (loaded?.notices ?? []).map(\.message).filter {
            $0.contains(ServerConfig.peerPortPower)
        }
        if let config = loaded?.config {
            let paths = [config.clientTLS, config.peerTLS].flatMap {
                [$0.certFile, $0.clientCertFile, $0.trustedCAFile]
            }
            found.certificates = Measurements.Certificate.inFiles(paths)
            for path in Set(paths).sorted()
            where !path.isEmpty && (try? CertificateSummary.read(path))?.isEmpty != false {
                found.gaps.append(
                    .init(
                        subject: path, reason: "no certificate can be read from it",
                        next: .shell("openssl x509 -in \(path) -noout -dates")))
            }
        }
        if directory != DataDirectory(root: directory.root, walDirectory: "") {
            found.walDirectory = directory.wal
        }
        // A member with a lineage conflict is usually still running, and holds the lock on its
        // files.
        found.conflict = RepairFiles(directory, in: PosixFileSystem()).record.conflict
        if found.conflict != nil { return found }
        let inspection = try DataDirectoryInspection(directory)
        found.remedy = inspection.remedy?.description
        found.fileErrors = inspection.findings
            .filter { $0.severity == .corruption }.map { "\($0.path): \($0.text)" }
        let absent = inspection.findings.filter { [.unchecked, .misplaced].contains($0.severity) }
        if !absent.isEmpty {
            found.gaps.append(
                .init(
                    subject: directory.root,
                    reason: absent.map { "\($0.path): \($0.text)" }.joined(separator: "; "),
                    step: found.remedy, next: .program("check \(Remedy.flags(of: directory))"),
                    isEssential: true))
        } else if found.fileErrors.isEmpty {
            try await measure(
                directory, BackendQuota(setting: config?.quotaBackendBytes ?? 0), &found)
        }
        return found
    }

    private static func settings(_ path: String, _ environment: [String: String]) throws(ToolError)
        -> (config: ServerConfig, notices: [ConfigNotice])
    {
        let outcome = ConfigLoader.load(
            arguments: [], environment: environment,
            readFile: { try PosixFileSystem().readToEnd($0) },
            host: ConfigHost(sharesAuthority: SharedAuthority.exists).forTool)
        switch outcome {
        case .run(let config, let notices): return (config, notices)
        case .failure(let message, _): throw ToolError(message.trimmingBlanks)
        default: throw ToolError("\(path) contains no settings")
        }
    }

    private static func measure(
        _ directory: DataDirectory, _ quota: BackendQuota, _ found: inout Measurements
    ) async throws(ToolError) {
        let path = directory.database
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        if Bootstrap.lastRelease(in: directory, PosixFileSystem()) != nil {
            found.directoryVersion = DatabaseRecords.clusterVersion(in: backend)
        }
        let alarms = Alarms()
        alarms.recover(from: backend)
        found.alarms = alarms.list(.none)
        let reader: StoreReader
        do throws(MVCCError) {
            reader = try backend.openStore().reader
        } catch {
            throw ToolError("\(path): \(error)")
        }
        let size = Int64(backend.views.inUseBytes)
        let space = Space(
            used: size, inUse: size, quota: quota.bytes ?? 0, revision: reader.currentRevision,
            history: reader.currentRevision - max(0, reader.compactRevision),
            keys: Int64(reader.keyCount), shrinks: true)
        found.directorySpace = space
        if space.share >= Space.watchedShare || !found.alarms.isEmpty {
            found.prefixes = await PrefixSize.largest { prefixes(in: backend, below: $0) }
        }
    }

    /// Returns the total size of the records under each prefix below `base`, including the history.
    private static func prefixes(
        in backend: Backend, below base: Bytes
    ) -> ([PrefixSize], isComplete: Bool) {
        var sizes: [Bytes: Int] = [:]
        backend.scan(StoreBuckets.key, from: .empty, to: nil) { _, record in
            if let fields = KeyValueFields(record) {
                let key = Bytes(Array(record[fields.key]))
                if key.array.starts(with: base.array) {
                    sizes[PrefixSize.prefix(of: key, below: base), default: 0] += record.count
                }
            }
            return true
        }
        return (
            sizes.map { PrefixSize(prefix: $0.key, bytes: $0.value) },
            sizes.count < PrefixSample.prefixesMax
        )
    }
}
