//  The v3 state of one replica: database, revisions, watches, leases and alarms. The apply role
//  owns it; any thread may read a part of it.

package import EtcdAuth
package import EtcdBackend
package import EtcdLease
package import EtcdMVCC
package import EtcdMembership
package import Raft
package import RuntimeCore
package import Synchronization

/// The part of the v3 state that event loops and background threads may read.
package final class V3ReadState: Sendable {
    /// Reads the keys. It is the same object for the lifetime of the member; a received snapshot
    /// replaces its content.
    package let reader: StoreReader
    package let backend: BackendViews
    package let authors: RevisionAuthors
    package let lessor: Lessor
    package let alarms: Alarms
    package let auth: AuthStore
    package let quota: BackendQuota
    package let memory: StoredMemory
    package let metrics = V3Metrics()
    package let comparisons = ComparisonPoints()
    package let disputes = DisputedEntries()
    /// The revision at which a forced new cluster has left its former backup line; `nil` unless
    /// this process has applied that entry.
    package let forcedRevision = Locked<Int64?>(nil)
    /// The bytes by which the copy of the v2 keys in the database is larger than these keys.
    package let v2SurplusBytes = Atomic<Int>(0)
    private let downgradeState = Locked(DowngradeState())
    private let schema = Locked<SemanticVersion?>(nil)
    fileprivate let lineageRecord = Locked(LineageRecord())
    /// Closed watch streams whose `.close` command was dropped, because the mailbox of the apply
    /// role was full.
    private let lostCloses = Locked<[UInt64]>([])

    init(
        reader: StoreReader, backend: BackendViews, lessor: Lessor, alarms: Alarms,
        auth: AuthStore, quota: BackendQuota, memory: StoredMemory
    ) {
        self.reader = reader
        self.backend = backend
        authors = RevisionAuthors(views: backend)
        self.lessor = lessor
        self.alarms = alarms
        self.auth = auth
        self.quota = quota
        self.memory = memory
    }

    /// The bytes that count towards the quota.
    package var usedBytes: Int {
        backend.inUseBytes - v2SurplusBytes.load(ordering: .sequentiallyConsistent)
    }

    /// Whether no quorum has the memory for further data.
    package var isMemoryFull: Bool { memory.refusesData || !alarms.withoutMemory.isEmpty }

    package var downgrade: DowngradeState { downgradeState.withLock { $0 } }

    package var lineage: Lineage { lineageRecord.withLock { $0.lineage } }
    package var lineageID: LineageID { lineage.id }

    /// Whether the database was received from a peer, and no comparison has confirmed it since.
    package var isCopy: Bool { lineageRecord.withLock { $0.isCopy } }
    /// Clears `isCopy`. The change is durable with the next commit.
    package func confirmCopy() { lineageRecord.withLock { $0.isCopy = false } }

    /// The last entry that etcd has applied to this database; 0 if etcd has never used it.
    package var lastEntryOfEtcd: LogIndex { lineageRecord.withLock { $0.lastEntryOfEtcd } }

    /// The release whose schema the database has; `nil` until it is known.
    package var schemaVersion: SemanticVersion? { schema.withLock { $0 } }

    func set(_ downgrade: DowngradeState) { downgradeState.withLock { $0 = downgrade } }
    package func set(schemaVersion: SemanticVersion?) { schema.withLock { $0 = schemaVersion } }

    package func noteLostClose(of stream: UInt64) { lostCloses.withLock { $0.append(stream) } }

    package func takeLostCloses() -> [UInt64] {
        lostCloses.withLock { streams in
            defer { streams = [] }
            return streams
        }
    }
}

/// The state of the v3 API on one member: keys, watches, leases, users and alarms, with their
/// database. It is created before the roles start, and then owned by the apply role.
package final class V3State {
    package struct Settings: Sendable {
        package var quotaBytes: Int64
        package var compactionBatch: Int
        package var compactionPauseMilliseconds: UInt64
        package var minimumLeaseSeconds: Int64
        package var checkpointsLeases: Bool
        package var persistsLeaseCheckpoints: Bool
        package var watchProgressMilliseconds: UInt64
        package var commitMilliseconds: UInt64
        package var commitOperations: Int
        package var bcryptCost: Int
        /// Bytes that may wait in memory while the disk is full; beyond this, the member stops.
        package var backlogBytesMax: Int
        /// The free space that the database file may keep without being shrunk, however small the
        /// file is.
        package var freeBytesMax: Int
        package let memory: MemoryShares
        /// The memory for stored data, which is its share of `memory` by default.
        package var storedBytesMax: Int
        /// The pause between two saves of the key index, and the minimum number of changes that a
        /// save requires.
        package var indexSaveMilliseconds: UInt64 = 10_000
        package var indexChangesMin = 100_000
        /// How many bytes of the key index are saved in each step. There are ten steps per second.
        package var indexStepBytes = 4 << 20
        package var v2Saving = V2KeysRecords.Settings()
        /// The pause between two passes of the scrub; 0 for no scrub.
        package var scrubMilliseconds: UInt64 = 0
        package var tokens: TokenKind
        /// The release of etcd whose behaviour the member has.
        package var serverVersion: SemanticVersion

        package init(
            quotaBytes: Int64 = 0, compactionBatch: Int = 1_000,
            compactionPauseMilliseconds: UInt64 = 10, minimumLeaseSeconds: Int64 = 2,
            checkpointsLeases: Bool = false, persistsLeaseCheckpoints: Bool = false,
            watchProgressMilliseconds: UInt64 = 600_000,
            commitMilliseconds: UInt64 = 100, commitOperations: Int = 10_000,
            bcryptCost: Int = 10, backlogBytesMax: Int = Limits.databaseBacklogBytesMax,
            freeBytesMax: Int = Limits.databaseFreeBytesMax, memory: MemoryShares = .unlimited,
            tokens: TokenKind = .simple(seconds: 300), serverVersion: SemanticVersion = .etcd37
        ) {
            self.quotaBytes = quotaBytes
            self.compactionBatch = compactionBatch
            self.compactionPauseMilliseconds = compactionPauseMilliseconds
            self.minimumLeaseSeconds = minimumLeaseSeconds
            self.checkpointsLeases = checkpointsLeases
            self.persistsLeaseCheckpoints = persistsLeaseCheckpoints
            self.watchProgressMilliseconds = watchProgressMilliseconds
            self.commitMilliseconds = commitMilliseconds
            self.commitOperations = commitOperations
            self.bcryptCost = bcryptCost
            self.backlogBytesMax = backlogBytesMax
            self.freeBytesMax = freeBytesMax
            self.memory = memory
            storedBytesMax = memory.storedBytes
            self.tokens = tokens
            self.serverVersion = serverVersion
        }
    }

    package let settings: Settings
    package let backend: Backend
    package let store: MVCCStore
    package let hub: WatchHub
    package let lessor: Lessor
    package let alarms: Alarms
    package let auth: AuthStore
    let attachments: LessorAttachments
    package let views: V3ReadState
    /// The last entry whose effects the database, or its buffer, contains.
    package private(set) var appliedIndex: LogIndex
    package private(set) var appliedTerm: Term
    package private(set) var confState: ConfState
    /// Whether commits must wait. True from a membership change until the new Raft configuration is
    /// known, because a commit would record the old configuration.
    package var holdsCommits = false
    /// Observes the changes of each entry; `nil` without an archive.
    var effects: EffectHash?
    /// The peers whose last request had an old auth revision, by the low 16 bits of their IDs.
    var staleProposers: Set<UInt64> = []
    private let mark: AppliedMark
    /// The lineage of this state. Other threads read it from `views`.
    package var lineage = Lineage() {
        didSet { views.lineageRecord.withLock { $0.lineage = lineage } }
    }

    package static var buckets: [Bucket] {
        Lessor.buckets + AuthStore.buckets + [
            StoreBuckets.key, StoreBuckets.meta, Alarms.bucket, DatabaseRecords.cluster,
            DatabaseRecords.members,
            DatabaseRecords.removedMembers, V2KeysRecords.bucket, RevisionAuthors.bucket,
        ]
    }

    /// Reads the state from `backend`. Throws if any part of it cannot be read.
    ///
    /// - Parameter files: where the key index is saved; `nil` to neither save nor use it.
    package init(
        backend: Backend, confState: ConfState, settings: Settings, random: RandomSource,
        savedIndex files: IndexFiles? = nil
    ) throws {
        self.settings = settings
        self.backend = backend
        self.confState = confState
        var storeSettings = MVCCStore.Settings(settings.memory)
        storeSettings.keysOnlyIncludesLeases = settings.serverVersion < .etcd37
        storeSettings.savedChangesMin = settings.indexChangesMin
        storeSettings.savedStepBytes = min(storeSettings.savedStepBytes, settings.indexStepBytes)
        store = try MVCCStore.open(
            backend: backend, settings: storeSettings, savedIn: files, random: random)
        lessor = Lessor(
            settings: Lessor.Settings(
                minimumTTLSeconds: settings.minimumLeaseSeconds,
                checkpoints: settings.checkpointsLeases))
        alarms = Alarms()
        auth = AuthStore(
            bcryptCost: settings.bcryptCost, tokens: settings.tokens, memory: settings.memory)
        attachments = LessorAttachments(lessor: lessor)
        hub = WatchHub(
            history: store.reader,
            settings: WatchHub.Settings(
                progressMilliseconds: settings.watchProgressMilliseconds,
                budget: storeSettings.budget),
            random: random)
        appliedIndex = DatabaseRecords.appliedIndex(in: backend)
        appliedTerm = DatabaseRecords.appliedTerm(in: backend)
        views = V3ReadState(
            reader: store.reader, backend: backend.views, lessor: lessor, alarms: alarms,
            auth: auth, quota: BackendQuota(setting: settings.quotaBytes),
            memory: StoredMemory(
                limit: settings.storedBytesMax, of: settings.memory, clients: storeSettings.budget))
        mark = AppliedMark()
        store.authors = views.authors
        try auth.recover(from: backend)
        try recoverSideState()
        installHook()
    }

    private func recoverSideState() throws {
        try lessor.recover(from: backend, index: appliedIndex.rawValue)
        // Without leases, there is no need to visit all keys.
        if lessor.count > 0 { store.forEachLeaseAttachment(lessor.attach) }
        alarms.recover(from: backend)
        let record = LineageRecord(in: backend)
        views.lineageRecord.withLock { $0 = record }
        lineage = record.lineage
        views.set(DatabaseRecords.downgrade(in: backend))
        views.set(schemaVersion: DatabaseRecords.schemaVersion(in: backend))
        // Scan these buckets once, because their readers would mistake a corrupted page for missing
        // records.
        for bucket in [
            DatabaseRecords.members, DatabaseRecords.removedMembers, V2KeysRecords.bucket,
        ] {
            backend.scan(bucket, from: .empty, to: nil) { _, _ in true }
        }
        try rejectCorruption()
        noteApplied(appliedIndex, appliedTerm)
        mark.confState = confState
    }

    /// Throws if a read has met a corrupted page. Such a page looks like the end of its bucket, so
    /// records would otherwise be missing unnoticed.
    private func rejectCorruption() throws(BackendError) {
        if let corruption = backend.views.corruption { throw corruption }
    }

    private func installHook() {
        // The applied index is in the same commit as the effects of its entry (Ordering.md, *index
        // with its effects*).
        let mark = mark
        let backend = backend
        backend.beforeCommit = { [unowned backend, views] in
            views.authors.save(to: backend)
            guard mark.index.rawValue > 0 else { return }
            DatabaseRecords.setApplied(mark.index, mark.term, mark.confState, in: backend)
            views.lineageRecord.withLock { $0 }.write(at: mark.index, in: backend)
        }
    }

    // MARK: progress

    package func noteApplied(_ index: LogIndex, _ term: Term) {
        if index > appliedIndex {
            appliedIndex = index
            appliedTerm = term
        }
        mark.index = appliedIndex
        mark.term = appliedTerm
    }

    /// Updates the lineage for the next entry.
    func noteInLineage(_ entry: Entry) {
        if entry.index == 1, appliedIndex == 0 { lineage.id.origin = Lineage.emptyOrigin }
        if lineage.isChanged(by: entry) { lineage.note(entry) }
    }

    package func set(_ confState: ConfState) {
        self.confState = confState
        mark.confState = confState
        holdsCommits = false
    }

    func set(_ downgrade: DowngradeState) {
        DatabaseRecords.setDowngrade(downgrade, in: backend)
        views.set(downgrade)
    }

    /// Notifies the watchers of the events of the last write.
    func publishEvents() {
        let events = store.takeEvents()
        if events.isEmpty { return hub.notifyFromHistory() }
        hub.notify(revision: store.reader.currentRevision, events)
    }

    /// Updates `views.memory`, and with it the budget of the clients.
    package func measureMemory(beside v2State: V2State) {
        views.memory.publish(
            StoredMemory.Parts(
                keys: store.reader.indexBytes, leases: lessor.memoryBytes, users: auth.memoryBytes,
                v2Keys: v2State.memoryBytes))
    }

    /// Makes everything applied so far durable, together with the applied index.
    package func commit() throws(BackendError) {
        precondition(!holdsCommits)
        try backend.commit()
    }

    // MARK: snapshots

    /// Replaces the state by the database at `path`, which belongs to the snapshot with `metadata`.
    package func restore(from path: String, metadata: SnapshotMetadata) throws {
        store.willReplace(releasesIndex: views.memory.isHalfFull)
        try backend.replaceFile(with: path)
        // Reads all auth records once to find corrupt pages: incomplete permissions must never take
        // effect.
        for bucket in AuthStore.buckets {
            backend.scan(bucket, from: .empty, to: nil) { _, _ in true }
        }
        try rejectCorruption()
        // Load the users before the keys, so that no client can read the new keys with the old
        // permissions.
        try auth.recover(from: backend)
        try store.restore()
        hub.replaceHistory(store.reader)
        confState = metadata.confState
        holdsCommits = false
        appliedIndex = DatabaseRecords.appliedIndex(in: backend)
        appliedTerm = DatabaseRecords.appliedTerm(in: backend)
        LineageRecord.markCopy(backend)
        try recoverSideState()
    }
}

@available(*, unavailable)
extension V3State: Sendable {}

/// The applied index, term and Raft configuration that the next commit records. It is a class,
/// because the backend's commit hook refers to it.
private final class AppliedMark {
    var index: LogIndex = 0
    var term: Term = 0
    var confState = ConfState()
}

/// Adapts the lessor to the store's protocol, since the two modules do not import each other.
final class LessorAttachments: LeaseAttachments {
    private let lessor: Lessor

    init(lessor: Lessor) { self.lessor = lessor }

    func contains(_ lease: Int64) -> Bool { lessor.contains(lease) }
    func attach(_ key: Bytes, to lease: Int64) { lessor.attach(key, to: lease) }
    func detach(_ key: Bytes, from lease: Int64) { lessor.detach(key, from: lease) }
}
