//  Whether the backups in a store are those of this machine's member.

import CommandLineParser
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix

/// What a command without `--line` knows about the cluster whose backups it expects in a store.
enum OwnCluster {
    /// The member has a backup line.
    case recorded(BackupRecord)
    /// The member has data of the cluster with this ID, but no backup line. If it is set to use the
    /// store, its cluster has made no backup there.
    case unrecorded(String, usesStore: Bool)
    /// The member has no data to lose. Its configuration bootstraps the cluster with this ID, and
    /// names these peer URLs.
    case configured(String, peerURLs: Set<String>)
    /// The machine has no member, or the operator has named another store than the member's.
    case unknown

    /// - Parameters:
    ///   - url: the store that the command reads.
    ///   - isCheck: whether the command must show that this member's data is backed up. A member
    ///     that runs empty then needs backups of its own, too.
    init(_ access: StoreAccess, url: String, isCheck: Bool) {
        let (invocation, settings) = (access.invocation, access.local.settings)
        let usesStore = invocation.arguments.isEmpty || Self.isSame(settings?["backup-url"], url)
        if let record = access.record {
            self = usesStore || Self.isSame(record.url, url) ? .recorded(record) : .unknown
            return
        }
        if invocation.isGiven("output") || !usesStore && access.ownURL != nil {
            self = .unknown
            return
        }
        let config = settings?.config
        let members = ClusterFormation.initialMembers(
            config?.initialCluster.map { ($0.name, $0.url.text) } ?? [],
            token: config?.initialClusterToken ?? "")
        let peerURLs = Set(
            members.flatMap(\.peerURLs) + (config?.initialAdvertisePeerURLs.map(\.text) ?? []))
        if let directory = try? access.local.directory(), let id = Self.clusterID(in: directory) {
            self =
                !isCheck && Self.isEmpty(directory)
                ? .configured(id, peerURLs: peerURLs) : .unrecorded(id, usesStore: usesStore)
        } else if usesStore, !invocation.isGiven("initial-cluster"), let settings,
            settings["initial-cluster"] ?? settings["initial-advertise-peer-urls"] != nil
        {
            let id = EtcdMembership.clusterID(of: members.map(\.id))
            self = .configured(String(id, radix: 16), peerURLs: peerURLs)
        } else {
            self = .unknown
        }
    }

    /// Returns the ID in a member's WAL; `nil` without one, or if the cluster has had no leader
    /// since its bootstrap or restore. No leader ever has term 1.
    private static func clusterID(in directory: DataDirectory) -> String? {
        let wal = WALSalvage(
            fileSystem: PosixFileSystem(), directory: directory.wal, after: LogIndex(.max),
            keepsRequests: false)
        return wal.hardState.term == 1 ? nil : wal.clusterID.map { String($0, radix: 16) }
    }

    /// Returns whether a member has its whole Raft log, and no client's request in it. The database
    /// cannot show that: after a crash it lacks the last writes, and the v2 keys.
    private static func isEmpty(_ directory: DataDirectory) -> Bool {
        let files = PosixFileSystem()
        guard
            (try? files.list(directory.snapshots))?.contains(where: { $0.hasSuffix(".snap") })
                == false,
            (try? files.list(directory.wal))?.count(where: { $0.hasSuffix(".wal") }) == 1
        else { return false }
        let wal = WALSalvage(fileSystem: files, directory: directory.wal, after: LogIndex(0))
        let last = LogIndex(UInt64(wal.entries.count))
        return wal.entries.last?.index == last && wal.hardState.commit <= last
            && wal.entries.allSatisfy { $0.kind != .normal || isInternal($0.data) }
    }

    /// Returns whether the data of an entry is one of the requests that members make by themselves.
    private static func isInternal(_ data: Bytes) -> Bool {
        func isInternal(_ request: V2Request) -> Bool {
            request.path.isEmpty || request.path.text.hasPrefix("/0/")
        }
        switch try? EntryPayload.decode(data) {
        case nil: return false
        case .empty?: return true
        case .v2(let request)?: return isInternal(request)
        case .internalRequest(let request)?:
            switch request.kind {
            case .v2(let request): return isInternal(request)
            case .range, .alarm, .clusterVersionSet, .clusterMemberAttributesSet: return true
            default: return false
            }
        }
    }

    /// Throws if a check of the member's own store would ignore the member for lack of permission.
    static func requireReadable(_ access: StoreAccess) throws(ToolError) {
        let files = PosixFileSystem()
        guard access.invocation.arguments.isEmpty, let root = try? access.local.directory().root,
            access.record == nil, files.resolved(root) != nil, (try? files.list(root)) == nil
        else { return }
        throw ToolError(
            "cannot read the member's backup line in \(root); run as root, or add --line")
    }

    /// Returns whether a URL names the store at `url`, perhaps in another spelling.
    static func isSame(_ text: String?, _ url: String) -> Bool {
        func location(_ text: String) -> BackupLocation? {
            let location = try? BackupLocation(text)
            guard case .directory(let path) = location else { return location }
            return .directory(PosixFileSystem().resolved(path) ?? path)
        }
        return text.flatMap(location).map { $0 == location(url) } ?? false
    }

    /// Returns whether the names of a line's backups show that they are of this cluster.
    func hasID(of line: BackupLine) -> Bool { id == line.newest.name.cluster }

    /// Returns whether the configuration of a member without data names one of these peer URLs.
    func hasPeer(among saved: Set<String>) -> Bool {
        guard case .configured(_, let own) = self else { return false }
        return !own.isDisjoint(with: saved)
    }

    private var id: String? {
        switch self {
        case .recorded(let record): record.cluster
        case .unrecorded(let id, _), .configured(let id, _): id
        case .unknown: nil
        }
    }

    /// Throws unless the names in a store show that a line is this cluster's. The cluster ID alone
    /// does not: all clusters with the default peer URL and token have the same one.
    ///
    /// - Parameters:
    ///   - files: the files of the store.
    ///   - isCheck: whether the command must show that this member's data is backed up. A restore
    ///     also accepts the backups from before a reported loss.
    func require(_ line: BackupLine, in url: String, files: [StoredFile], isCheck: Bool)
        throws(ToolError)
    {
        let reported = DataLossReport.open(in: files).map(\.line)
        var doubt: String?
        var ownLine = line.id
        switch self {
        case .recorded(let record):
            try line.require(cluster: record.cluster, in: url)
            ownLine = record.line
            if ownLine != line.id, !reported.contains(ownLine) {
                doubt = "has the backup line \(ownLine)"
            }
        case .unrecorded(let id, let usesStore):
            // With the cluster state `auto`, a cluster has another ID than its predecessor.
            if !isCheck || !usesStore { try line.require(cluster: id, in: url) }
            if !isCheck || usesStore { doubt = "has data, but no backup line" }
        case .configured, .unknown: break
        }
        if let doubt {
            throw ToolError(
                "this machine's member \(doubt), so the backups in \(url) may be of another "
                    + "cluster; to use them anyway, add --line \(line.id)")
        }
        // The backups of a cluster that has lost its data are no evidence that the data is safe.
        guard isCheck, reported.contains(ownLine) else { return }
        throw ToolError(
            "the cluster of line \(ownLine) lacks the data of earlier backups; see "
                + "troubleshooting.md#revision-went-back, or choose a line with --line")
    }

    /// Throws if the configuration of a member without data has nothing in common with a line. The
    /// cluster ID alone does not show that: it differs after a restore, or if members have joined.
    ///
    /// - Parameters:
    ///   - saved: the peer URLs in a backup; empty if none could be read.
    ///   - asks: whether an operator at a terminal may confirm the line.
    func require(_ line: BackupLine, in url: String, saved: Set<String>, asks: Bool = false)
        throws(ToolError)
    {
        guard case .configured = self, !hasID(of: line), !hasPeer(among: saved) else { return }
        let members = saved.isEmpty ? "" : " at \(saved.sorted().joined(separator: ","))"
        let doubt =
            "the backups in \(url) are of cluster \(line.newest.name.cluster)\(members), which "
            + "this machine's configuration does not describe"
        guard asks else { throw ToolError("\(doubt); to use them anyway, add --line \(line.id)") }
        try OwnURLs.confirm(doubt, advice: "add --line \(line.id)")
    }
}
