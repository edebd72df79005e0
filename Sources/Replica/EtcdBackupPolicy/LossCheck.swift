//  Decides whether a new cluster may serve, or has taken the place of one that lost its data.

/// The decision of one member of a cluster that no client has used yet. It does no I/O: the caller
/// passes in what the store and the peers have responded (Backups.md, "A total loss").
///
/// A member waits if its store has the backups of a *predecessor*, which is a cluster that ran with
/// the settings of this one and may have had data, or if a peer has found such backups. A failed
/// request ends no wait.
package struct LossCheck: Sendable {
    /// What a member has learned from its own store, as it tells its peers.
    package enum State: String, Sendable {
        case asking
        /// The member has found no predecessor, has no store, or has had no response.
        case clear
        case lost
        /// An operator has confirmed that the cluster is meant to be empty.
        case dismissed
    }

    package enum Verdict: Sendable {
        case serve
        /// A peer is still asking its store.
        case undecided
        case wait
    }

    package private(set) var state = State.asking
    /// The backup lines of predecessors that may have the lost data.
    package private(set) var candidates: Set<String> = []
    /// The IDs of the peers whose last known state is `lost`.
    package private(set) var witnesses: Set<UInt64> = []
    /// Whether the last listing lacked the report, which an operator needs for a dismissal.
    package private(set) var lacksReport = false

    private let lineage: BackupLineage
    private let members: [UInt64]
    private let beganEmpty: Bool
    private var hasServed = false
    private var isPeerAsking = false
    /// Whether the backups have vanished together with the report, as when a directory is
    /// unmounted.
    private var hasLostSight = false

    /// - Parameters:
    ///   - members: the IDs of all members, and those that the settings derive for them.
    ///   - isRestored: needed because the lineage of a restored backup without keys looks empty.
    package init(_ lineage: BackupLineage, members: [UInt64], isRestored: Bool) {
        self.lineage = lineage
        self.members = members
        beganEmpty = lineage.beganEmpty && !isRestored
    }

    package var report: DataLossReport { DataLossReport(line: lineage.line) }

    /// Returns the name of the file that links a member's backup line to the ID that derives from
    /// its settings.
    package static func linkName(of lineage: BackupLineage, bootstrapID: UInt64) -> String {
        linkName(line: lineage.line, member: bootstrapID)
    }

    private static func linkName(line: String, member: UInt64) -> String {
        "etcd-line-\(line).member-\(String(member, radix: 16))"
    }

    /// Notes a listing of the store; `nil` if there is no store, or no response.
    package mutating func note(files: [StoredFile]?) {
        let isFirst = state == .asking
        if isFirst { state = .clear }
        lacksReport = false
        guard let files, beganEmpty, state != .dismissed else { return }
        let names = Set(files.map(\.name))
        if names.contains(report.dismissalName) {
            state = .dismissed
            return
        }
        let listing = StoreListing(files)
        // Only a member that serves makes backups.
        if isFirst, listing.lines.contains(where: { $0.id == lineage.line }) {
            hasServed = true
            return
        }
        let lines = listing.lines.filter { !listing.isEmpty($0) }
        lacksReport = !names.contains(report.fileName)
        let found = Set(lines.filter { isPredecessor($0, names) }.map(\.id))
        if found.isEmpty {
            if state == .lost, lacksReport { hasLostSight = true }
            // Otherwise an operator has deleted the backups.
            if !hasLostSight { state = .clear }
            return
        }
        state = .lost
        hasLostSight = false
        let complete = found.subtracting(DataLossReport.open(in: files).map(\.line))
        // Only a restore can look into the backups, and tell whether a line is that of a copy.
        let hasCopy = lines.contains {
            found.contains($0.id) && listing.isElsewhere($0, own: Set(members))
        }
        candidates = complete.isEmpty || hasCopy ? found : complete
    }

    /// The cluster ID alone is not enough: a restore changes it, and so does a longer
    /// `--initial-cluster`. With the cluster state `auto`, all IDs are random.
    private func isPredecessor(_ line: BackupLine, _ names: Set<String>) -> Bool {
        if line.id == lineage.line { return false }
        return line.newest.name.cluster == lineage.clusterText
            || members.contains { Self.hasRun(line, as: $0, names) }
    }

    /// Returns whether a member of a line had this ID, or the settings from which it derives.
    ///
    /// - Parameter names: those of the files in the store.
    package static func hasRun(_ line: BackupLine, as member: UInt64, _ names: Set<String>) -> Bool
    {
        names.contains(linkName(line: line.id, member: member))
            || line.backups.contains { $0.name.isMade(by: member) }
    }

    /// Notes the states of those peers that have responded, by their IDs.
    package mutating func note(peers: [UInt64: State]) {
        isPeerAsking = peers.values.contains(.asking)
        for (id, peer) in peers {
            switch peer {
            case .asking: break
            case .clear: witnesses.remove(id)
            case .lost: witnesses.insert(id)
            case .dismissed: state = .dismissed
            }
        }
    }

    package var verdict: Verdict {
        if hasServed || state == .dismissed { return .serve }
        if state == .lost || !witnesses.isEmpty { return .wait }
        return state == .asking || isPeerAsking ? .undecided : .serve
    }
}
