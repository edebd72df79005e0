//  Counts the faults that really happen. A fault that is planned but never takes effect tests
//  nothing.

/// A fault or a rare event that must occur in any few hundred seeds (`etcd-sim --seeds`). The raw
/// value is its label in the summary.
package enum Occurrence: String, Sendable, CaseIterable {
    case kill = "killed processes"
    case powerLoss = "power losses"
    case crashInStart = "crashes during startup"
    case crashInWAL = "crashes during a WAL write"
    case crashInDatabase = "crashes during a database commit"
    case crashInSnapshot = "crashes while saving a snapshot"
    case crashInIndex = "crashes while saving the key index"
    case crashInOldV2Save = "crashes while saving v2 keys, below version 3.6"
    case crashInV2Save = "crashes while saving v2 keys, from version 3.6 on"
    case lostV2Keys = "lost copies of the v2 keys"
    case sentV2Keys = "transfers of the v2 keys"
    case tornWAL = "startups with a torn WAL"
    case readError = "failed reads"
    case writeError = "failed writes"
    case syncError = "failed fsyncs"
    case stopAfterError = "stops after an I/O error"
    case fullWAL = "WALs on a full disk"
    case slowSync = "fsyncs of a slow disk"
    case betterLeader = "leadership transfers to a faster disk or a higher priority"
    case processPause = "pauses of a process"
    case rolePause = "pauses of one role"
    case leaderPause = "pauses in a leader"
    case driftingClock = "drifting clocks"
    case largeValue = "committed entries of a megabyte"
    case rejectedRequest = "requests rejected by a full mailbox"
    case droppedMessage = "messages dropped by a full mailbox"
    case lostMessage = "lost messages"
    case refusedConnection = "refused connections"
    case resetLeader = "resets of the connections to a live leader"
    case earlyElection = "vote requests of early elections"
    case receivedSnapshot = "received snapshots"
    case readEntries = "reads of entries from the WAL"
    case slowCatchUp = "followers that caught up over a slow link"
    case lostPeerQuery = "lost requests and responses between members"
    case forwardedLeaseRequest = "forwarded lease requests"
    case leaseRequestBeforeApply = "lease requests to a leader that had not applied its commits"
    case leaseRequestToDeposedLeader = "lease requests to a leader that was deposed in a pause"
    case leaderChangeOfLease = "transfers of leadership while a lease ran out"
    case handedOverLeases = "handovers of remaining lease TTLs"
    case outageOfRegistry = "long outages while v2 keys ran out"
    case peerHash = "hashes for a corruption check"
    case comparedCompaction = "compactions that all members have compared"
    case gracefulStop = "graceful stops"
    case transferBeforeStop = "transfers of leadership before a stop"
    case lostDisk = "lost disks"
    case interruptedJoin = "startups with --join that ended early"
    case replacement = "removals by --replace"
    case promotion = "promotions of newcomers"
    case savedBackup = "saved backups"
    case corruptedBackup = "corrupted backups"
    case storeError = "errors of the backup store"
    case expiredBackup = "backups deleted by the retention"
    case earlyRemoval = "backups deleted from a full store"
    case archive = "runs with an archive"
    case restoredPoint = "restores to a point in time"
    case overlappingSegments = "replays of overlapping segments"
    case archiveGap = "requests for a backup after a gap in the archive"

    case flippedBit = "flipped bits"
    case zeroedSector = "zeroed sectors"
    case misdirected = "misdirected sectors"
    case unreadableSector = "unreadable sectors"
    case rolledBack = "data directories reset to an older state"
    case corruptedWAL = "corrupted WALs"
    case corruptedDatabase = "corrupted databases"
    case corruptedSnapshot = "corrupted snapshot files"
    case corruptedIndex = "corrupted indexes"
    case corruptedLeader = "corrupted leaders"
    case repairedWAL = "WALs repaired by a running member"
    case crashInHealing = "crashes planned during the repair of a WAL"
    case rebuiltDatabase = "databases rebuilt from the WAL"
    case fetchedDatabase = "databases fetched from a peer"
    case returnUnderNewID = "rejoins under a new ID"
    case catchUp = "members that caught up without a vote"
    case crashInRepair = "crashes during a repair"
    case agreedWithMajority = "comparisons with the majority"

    case missingVolume = "boots without the volume"
    case emptiedDirectory = "emptied data directories"
    case copiedDirectory = "copied data directories"
    case olderDirectory = "data directories replaced by an older copy"
    case restoredBackup = "restored backups"
    case copiedDatabase = "databases that were copied in"
    case forcedCluster = "startups with --force-new-cluster left set"
    case outdatedList = "outdated lists of members"
    case renaming = "changed names"
    case move = "changed addresses"
    case brokenFile = "corrupted files"
    case bootstrapWithAuto = "clusters bootstrapped with auto"
    case recoveryByItself = "clusters that recovered by themselves"
    case followedStep = "pieces of advice that the operator followed"
    case failedListing = "failed requests to the store of a new cluster"
    case dismissedLoss = "waits for lost data that were dismissed"
    case enabledAuth = "new clusters that enabled authentication"

    case fullMinority = "full minorities that stopped no writes"
    case quorumWithoutMemory = "quorums without memory"
    case endedAlarm = "alarms that ended"
    case rejectedPromotion = "rejected promotions"

    /// Returns the occurrences that runs of this kind must have.
    package static func all(of kind: RunKind) -> [Occurrence] {
        let (ordinary, rest) = (
            allCases.prefix { $0 != .flippedBit }, allCases.drop { $0 != .flippedBit }
        )
        return switch kind {
        case .ordinary: Array(ordinary)
        case .corruption: Array(rest.prefix { $0 != .missingVolume })
        case .operator: Array(rest.drop { $0 != .missingVolume }.prefix { $0 != .fullMinority })
        case .memory: Array(rest.drop { $0 != .fullMinority })
        }
    }
}

/// A mode of the simulator. The raw value is its option of `etcd-sim`.
package enum RunKind: String, Sendable {
    case ordinary = ""
    case corruption = "--corruption"
    case `operator` = "--operator"
    case memory = "--memory"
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
