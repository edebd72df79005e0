//  Whether the backups in a store are those of this machine's member.

import CommandLineParser
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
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
    /// The member has no data. Its configuration would bootstrap the cluster with this ID, and
    /// names these peer URLs.
    case configured(String, peerURLs: Set<String>)
    /// The machine has no member, or the operator has named another store than the member's.
    case unknown

    /// - Parameter url: the store that the command reads.
    init(_ access: StoreAccess, url: String) {
        let (invocation, settings) = (access.invocation, access.local.settings)
        let usesStore = invocation.arguments.isEmpty || Self.isSame(settings?["backup-url"], url)
        if let record = access.record {
            self = usesStore || Self.isSame(record.url, url) ? .recorded(record) : .unknown
        } else if invocation.isGiven("output") || !usesStore && access.ownURL != nil {
            self = .unknown
        } else if let directory = try? access.local.directory(),
            let id = WALSalvage(
                fileSystem: PosixFileSystem(), directory: directory.wal, after: LogIndex(.max),
                keepsRequests: false
            ).clusterID
        {
            self = .unrecorded(String(id, radix: 16), usesStore: usesStore)
        } else if usesStore, !invocation.isGiven("initial-cluster"), let settings,
            settings["initial-cluster"] ?? settings["initial-advertise-peer-urls"] != nil
        {
            let config = settings.config
            let members = ClusterFormation.initialMembers(
                config.initialCluster.map { ($0.name, $0.url.text) },
                token: config.initialClusterToken)
            self = .configured(
                String(clusterID(of: members.map(\.id)), radix: 16),
                peerURLs: Set(
                    members.flatMap(\.peerURLs) + config.initialAdvertisePeerURLs.map(\.text)))
        } else {
            self = .unknown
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

    /// Throws if the names of its backups show that a line is not this cluster's.
    ///
    /// - Parameter isCheck: whether the command must show that this member's data is backed up. A
    ///   restore also accepts the backups from before a loss, which have the same cluster ID.
    func require(_ line: BackupLine, in url: String, isCheck: Bool) throws(ToolError) {
        if case .configured = self { return }
        if let id { try line.require(cluster: id, in: url) }
        guard isCheck, case .unrecorded(_, usesStore: true) = self else { return }
        throw ToolError(
            "this machine's member has no backup line yet, so the backups in \(url) may be of "
                + "another cluster; to use them anyway, add --line \(line.id)")
    }

    /// Throws if the configuration of a member without data has nothing in common with a line. The
    /// cluster ID alone does not show that: it differs after a restore, or if members have joined.
    ///
    /// - Parameter saved: the peer URLs in a backup; empty if none could be read.
    func require(_ line: BackupLine, in url: String, saved: Set<String>) throws(ToolError) {
        guard case .configured = self, !hasID(of: line), !hasPeer(among: saved) else { return }
        let members = saved.isEmpty ? "" : " at \(saved.sorted().joined(separator: ","))"
        throw ToolError(
            "the backups in \(url) are of cluster \(line.newest.name.cluster)\(members), which "
                + "this machine's configuration does not describe; to use them anyway, add --line "
                + line.id)
    }
}
