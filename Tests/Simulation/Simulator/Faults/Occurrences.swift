//  Counts of what has really happened. A fault that is planned but never takes effect tests
//  nothing.

/// A fault, or a rare situation, that every few hundred seeds must contain (`etcd-sim --seeds`).
package enum Occurrence: String, Sendable, CaseIterable {
    case kill = "kills"
    case powerLoss = "power losses"
    case crashInStart = "crashes inside a start"
    case crashInLog = "crashes inside a write of the log"
    case crashInDatabase = "crashes inside a commit"
    case crashInSnapshot = "crashes inside the saving of a snapshot"
    case crashInIndex = "crashes inside the saving of an index"
    case tornLog = "starts with a torn log"
    case readError = "failed reads"
    case writeError = "failed writes"
    case syncError = "failed syncs"
    case stopAfterError = "stops after an I/O error"
    case fullLog = "logs on a full disk"
    case slowSync = "syncs of a slow disk"
    case betterLeader = "leaders that gave way to a quicker disk or a higher priority"
    case processPause = "pauses of a process"
    case rolePause = "pauses of one role"
    case leaderPause = "pauses in a leader"
    case driftingClock = "drifting clocks"
    case largeValue = "committed entries of a megabyte"
    case rejectedRequest = "requests that met a full mailbox"
    case droppedMessage = "messages that met a full mailbox"
    case lostMessage = "lost messages"
    case refusedConnection = "refused connections"
    case resetLeader = "resets of the connections to a live leader"
    case earlyElection = "vote requests of early elections"
    case receivedSnapshot = "received snapshots"
    case lostPeerQuery = "lost requests and responses between members"
    case forwardedLeaseRequest = "forwarded lease requests"
    case leaseRequestBeforeApply = "lease requests to a leader that had not applied its commits"
    case leaseRequestToDeposedLeader = "lease requests to a leader that was deposed in a pause"
    case leaderChangeOfLease = "transfers of leadership while a lease ran out"
    case handedOverLeases = "times of leases that a leader has handed over"
    case peerHash = "hashes for a corruption check"
    case comparedCompaction = "compactions that all members have compared"
    case gracefulStop = "graceful stops"
    case transferBeforeStop = "transfers of leadership before a stop"
    case lostDisk = "lost disks"
    case interruptedJoin = "starts with --join that ended early"
    case replacement = "removals by --replace"
    case promotion = "promotions of newcomers"
    case savedBackup = "saved backups"
    case corruptedBackup = "damaged backups"
    case storeError = "errors of the backup store"
    case expiredBackup = "backups removed by the retention"
    case earlyRemoval = "backups removed from a full store"
    case archive = "runs with an archive"
    case restoredPoint = "restores to a point in time"
    case overlappingSegments = "replays of overlapping segments"
    case archiveGap = "requests for a backup after a gap in the archive"

    case flippedBit = "flipped bits"
    case zeroedSector = "zeroed sectors"
    case misdirected = "misdirected sectors"
    case unreadableSector = "unreadable sectors"
    case rolledBack = "rolled-back directories"
    case corruptedWAL = "damaged logs"
    case corruptedDatabase = "damaged databases"
    case corruptedSnapshot = "damaged snapshot files"
    case damagedIndex = "damaged indexes"
    case damagedLeader = "damaged leaders"
    case healedLog = "logs healed by a running member"
    case crashInHealing = "crashes planned inside the healing of a log"
    case rebuiltDatabase = "databases rebuilt from the log"
    case fetchedDatabase = "databases fetched from a peer"
    case returnUnderNewID = "returns under a new id"
    case catchUp = "members that caught up without a vote"
    case crashInRepair = "crashes inside a repair"
    case agreedWithMajority = "comparisons with the majority"

    case missingVolume = "boots without the volume"
    case emptiedDirectory = "emptied directories"
    case copiedDirectory = "copied directories"
    case olderDirectory = "directories that were put back"
    case restoredBackup = "restored backups"
    case copiedDatabase = "databases that were copied in"
    case forcedCluster = "starts with --force-new-cluster left set"
    case outdatedList = "outdated lists of members"
    case renaming = "changed names"
    case move = "changed addresses"
    case brokenFile = "broken files"
    case formationWithAuto = "clusters formed with auto"
    case recoveryByItself = "clusters that recovered by themselves"
    case followedStep = "steps that the operator followed"

    /// Returns those that runs of this kind have.
    package static func all(of kind: RunKind) -> [Occurrence] {
        let (ordinary, rest) = (
            allCases.prefix { $0 != .flippedBit }, allCases.drop { $0 != .flippedBit }
        )
        return switch kind {
        case .ordinary: Array(ordinary)
        case .corruption: Array(rest.prefix { $0 != .missingVolume })
        case .operator: Array(rest.drop { $0 != .missingVolume })
        }
    }
}

/// The raw value is the option of `etcd-sim`.
package enum RunKind: String, Sendable {
    case ordinary = ""
    case corruption = "--damage"
    case `operator` = "--operator"
}

/// How often each `Occurrence` has happened.
package struct OccurrenceCounts: Sendable {
    private var counts: [Occurrence: Int] = [:]

    package init() {}

    package subscript(occurrence: Occurrence) -> Int {
        get { counts[occurrence, default: 0] }
        set { counts[occurrence] = newValue }
    }

    package static func += (sum: inout OccurrenceCounts, other: OccurrenceCounts) {
        sum.counts.merge(other.counts, uniquingKeysWith: +)
    }
}
