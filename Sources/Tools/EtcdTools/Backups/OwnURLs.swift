//  Which backups in a store were made at the URLs of this machine's cluster.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdMembership
import EtcdToolSupport
import Glibc
import Raft
import RuntimeCore

/// The configured URLs of this machine's member, by which a restore tells the backups of its
/// cluster from those of a staging copy (Backups.md, "Whose backups").
struct OwnURLs {
    private let listing: StoreListing
    /// The IDs that derive from the settings of the configured members.
    private let ids: Set<UInt64>
    private let peerURLs: Set<String>
    private let clientURLs: Set<String>

    /// Returns `nil` unless the member is set to use the store, and a line may be its cluster's.
    init?(_ access: StoreAccess, url: String, files: [StoredFile]) {
        guard let settings = access.local.settings, OwnCluster.isSame(settings["backup-url"], url)
        else { return nil }
        let config = settings.config
        let entries =
            config.initialCluster.map { ($0.name, $0.url.text) }
            + config.initialAdvertisePeerURLs.map { ("=local", $0.text) }
        let members = ClusterFormation.initialMembers(entries, token: config.initialClusterToken)
        let (listing, ids) = (StoreListing(files), Set(members.map(\.id.rawValue)))
        guard listing.lines.contains(where: { listing.hasRun($0, as: ids) }) else { return nil }
        self.listing = listing
        self.ids = ids
        peerURLs = Set(config.initialAdvertisePeerURLs.map(\.text))
        clientURLs = Set(config.advertiseClientURLs.map(\.text))
    }

    /// Returns whether the names in the store leave open where the last state of a line was made.
    private func isDoubtful(_ line: BackupLine) -> Bool {
        // A copy that has left a shared line may have stopped before it recorded its settings.
        let mayFollowCopy: Bool =
            listing.marks(ofLine: line.id, except: []).isEmpty
            && listing.lines.contains {
                $0.newest.name.cluster == line.newest.name.cluster && listing.isShared($0, own: ids)
            }
        return mayFollowCopy || listing.isElsewhere(line, own: ids)
            || listing.isShared(line, own: ids)
    }

    /// Returns whether a state with these members was made elsewhere. A copy of a data directory
    /// keeps the peer URLs in its membership, but publishes its own client URLs.
    func isForeign(_ line: BackupLine, members: [Member]) -> Bool {
        isDoubtful(line)
            && !members.contains {
                !peerURLs.isDisjoint(with: $0.peerURLs)
                    && !clientURLs.isDisjoint(with: $0.clientURLs)
            }
    }

    /// Returns the IDs of the lines whose newest backups were made elsewhere. Downloads the backups
    /// that may be of a copy; one that cannot be read does not count.
    func foreignLines(in store: any BackupStore, _ download: BackupDownload) async -> Set<String> {
        var found: Set<String> = []
        for line in listing.lines where isDoubtful(line) {
            let isRelated = listing.lines.contains {
                $0.newest.name.cluster == line.newest.name.cluster && listing.hasRun($0, as: ids)
            }
            let members = isRelated ? try? await Self.members(of: line, in: store, download) : []
            if let members, isForeign(line, members: members) { found.insert(line.id) }
        }
        return found
    }

    private static func members(
        of line: BackupLine, in store: any BackupStore, _ download: BackupDownload
    ) async throws -> [Member] {
        let copy = try TemporaryFile()
        defer { copy.close() }
        let archive = try await LineArchive(line, in: store, download)
        _ = try await archive.fetch(line.newest, to: copy.file.path)
        return archive.members
    }

    /// Returns whether only a copy can have caused the report that a line lacks data. The IDs in
    /// the names of its backups show that its cluster is the original, and its first revision that
    /// it has not started empty.
    func isWronglyReported(_ line: BackupLine, foreign: Set<String>) -> Bool {
        let others = listing.lines.filter {
            $0.id != line.id && $0.newest.name.cluster == line.newest.name.cluster
        }
        return !foreign.contains(line.id) && others.allSatisfy(isDoubtful)
            && others.contains {
                foreign.contains($0.id)
                    && (ids.contains(where: line.newest.name.isMade)
                        && line.backups[0].name.revision >= $0.backups[0].name.revision
                        || line.backups[0].name.time < $0.newest.name.time)
            }
    }

    /// Asks the operator whether to restore backups that may be of another cluster. Throws unless
    /// the answer is yes, and without a terminal.
    ///
    /// - Parameter advice: how to restore them without the question.
    static func confirm(_ doubt: String, advice: String) throws(ToolError) {
        if isatty(STDIN_FILENO) == 1,
            (try? ToolInput.confirm("Warning: \(doubt).\nRestore them?")) != nil
        {
            return
        }
        throw ToolError("\(doubt); to use them anyway, \(advice)")
    }
}
