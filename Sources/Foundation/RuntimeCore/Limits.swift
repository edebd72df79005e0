//  The main bounds and intervals of a member, with their reasons. Many others are constants beside
//  the code that uses them. Sizes are in bytes, and times in milliseconds.

package enum Limits {
    /// Proposals waiting in the consensus mailbox. Beyond this clients receive "too many requests",
    /// so that memory stays bounded.
    package static let proposalQueueMax = 65_536
    /// Audit records that wait to be written. Beyond this they are dropped and counted.
    package static let auditBytesMax = 4 << 20
    /// Ended spans that wait for the collector of traces. Beyond this they are dropped and counted
    /// (OpenTelemetry's value).
    package static let spanQueueMax = 2_048
    /// Spans in one request to the collector (OpenTelemetry's value).
    package static let spanBatchMax = 512
    /// Bytes of a key in a span, so that long keys cannot fill the memory.
    package static let spanTextBytesMax = 1_024
    /// Messages between the roles of one member, which their requests in flight bound. Clients'
    /// watch requests share the queue and are rejected at this bound.
    package static let roleQueueMax = 1 << 20
    /// Committed but unapplied entries beyond which new proposals are rejected (etcd's value).
    package static let unappliedEntriesMax = 5_000
    /// The same for revocations of leases, which free space (etcd's value with the feature gate
    /// PriorityRequest).
    package static let unappliedBeforeRevocationMax = 10_000
    /// Committed entries that wait for the disk or for the apply role, and writes that wait for the
    /// log. Beyond them a member takes no further entries, so that a stalled disk cannot fill its
    /// memory.
    package static let backlogEntriesMax = 100_000
    package static let backlogBytesMax = 256 << 20
    package static let backlogWritesMax = 16_384
    /// Total entry bytes in one append message (etcd's value, visible on the wire).
    package static let appendMessageBytesMax = 1 << 20
    /// Append messages in flight to one follower (etcd's value).
    package static let inflightAppendsMax = 512
    /// The bytes of the committed entries in one `Ready`, and so in one message to the apply role.
    /// It does not limit a run of that role, which takes all waiting messages before it replies.
    package static let applyBatchBytesMax = 4 << 20
    /// Entries kept behind the newest snapshot for slow followers (etcd's value).
    package static let snapshotCatchUpEntries: UInt64 = 5_000
    /// How long the leader keeps all entries after a snapshot that a follower has received. Ten
    /// million keys are read in a quarter of it.
    package static let snapshotRestoreMilliseconds: UInt64 = 60_000
    /// Bytes of applied entries kept in memory for followers that do not respond. Beyond it they
    /// receive a snapshot. Followers that respond get up to `snapshotCatchUpEntries`.
    package static let catchUpBytesMax = 64 << 20
    /// The same for a cluster of one member: enough that a second one, added early, needs no
    /// snapshot.
    package static let loneCatchUpBytesMax = 256 << 10
    /// Size at which a log segment is finished (etcd's value).
    package static let walSegmentBytes = 64_000_000
    /// Entry bytes after which a snapshot is saved, however few the entries are. A start reads the
    /// log after the last snapshot into memory.
    package static let snapshotLogBytes = 2 * walSegmentBytes
    /// Entry bytes combined into one write of the log. On a full disk this bounds the cost of a
    /// retry, and entries that still fit are written.
    package static let walGroupBytesMax = 8 << 20
    /// Longest valid log record. A greater length means that the length field is torn.
    package static let walRecordBytesMax = 256 << 20
    /// Longest saved v2 store that a member accepts from another one, decompressed.
    package static let v2StoreBytesMax = 2_147_483_647
    /// Its longest compressed form, which has to fit into a log record.
    package static let v2ContentBytesMax = 128 << 20
    /// Events kept for watchers that start in the past (etcd's value).
    package static let v2EventHistoryMax = 1_000
    /// Hashes of finished compactions kept for comparison with other members (etcd's value).
    package static let compactionHashesMax = 10
    /// Events a slow v2 stream may lag behind before its response is ended (etcd's value).
    package static let v2StreamBacklogMax = 100
    /// Default bound of a request body on the client port (etcd's `max-request-bytes`, 1.5 MiB).
    package static let requestBytesMax = 1_572_864
    /// Longest response message of the v3 API (etcd's value). Also bounds the data collected for
    /// one response, because a small transaction can request any amount. The length fields of the
    /// wire format and of the libraries end not far beyond.
    package static let maxResponseBytes = 2_147_483_647
    /// Longer responses are encoded in the background, and their further records stay in the
    /// database until then. For shorter ones the thread switches would cost more than the copy.
    package static let shortResponseBytesMax = 512 << 10
    /// Request line and headers together on any HTTP/1.1 connection (Go's default is 1 MiB).
    package static let httpHeaderBytesMax = 1 << 20
    /// Header fields in one request; legitimate clients send far fewer.
    package static let httpHeaderFieldsMax = 512
    /// Pipelined HTTP/1.1 requests held for one connection before reading pauses.
    package static let httpPipelinedRequestsMax = 64
    /// Time a client has to finish sending a request's headers.
    package static let httpHeaderTimeoutMilliseconds: UInt64 = 30_000
    /// TLS handshakes in progress on one listener; beyond it the oldest are closed, so that clients
    /// which never finish theirs cannot block others. An event loop closes its own only when it
    /// gets another connection, so that there can be about twice as many.
    package static let tlsHandshakesMax = 2_048
    /// Time for a TLS handshake, the check of the client's certificate included.
    package static let tlsHandshakeMilliseconds: UInt64 = 15_000
    /// Messages queued for one peer; beyond it they are dropped, which raft tolerates.
    package static let peerQueueMax = 4_096
    /// Longest peer message; a longer one is rejected before it is read (etcd's value).
    package static let peerMessageBytesMax = 512 << 20
    /// Timeout of peer stream reads and writes (etcd's value).
    package static let peerStreamTimeoutMilliseconds: UInt64 = 5_000
    /// Pause between attempts to open a peer stream (etcd's value).
    package static let peerRedialMilliseconds: UInt64 = 100
    /// Pause between probes of a peer (etcd's value).
    package static let peerProbeMilliseconds: UInt64 = 4_000
    /// Base of the request time limit; two election timeouts are added (etcd's value).
    package static let requestTimeoutMilliseconds: UInt64 = 5_000
    /// Period of the TTL clock entries that the leader proposes (etcd's value).
    package static let v2SyncMilliseconds: UInt64 = 500
    /// Period of cluster version negotiation by the leader (etcd's value).
    package static let versionNegotiationMilliseconds: UInt64 = 4_000
    /// Period of purging old snapshot and log files (etcd's value).
    package static let purgeMilliseconds: UInt64 = 30_000
    /// Pause before another attempt to prepare a log segment after the disk was full.
    package static let segmentRetryMilliseconds: UInt64 = 10_000
    /// Applied writes that a follower keeps in memory while the disk is too full to commit them to
    /// the database. Beyond this the member stops, before the kernel kills it for its memory use;
    /// its log has all of them.
    package static let databaseBacklogBytesMax = 512 << 20
    /// Free space in the database file that is not returned to the file system, because the next
    /// commits would need it again.
    package static let databaseFreeBytesMax = 16 << 20
    /// Pages that one commit moves so that the database file can shrink. With the pause between
    /// such commits, the disk writes 1 MiB more per second.
    package static let movedPagesMax = 256
    package static let movePauseMilliseconds: UInt64 = 1_000
    /// Queued bcrypt hashes and comparisons, each of nearly 0.1 s: as many as two processors
    /// complete within the time limit of a request.
    package static let passwordWorkMax = 256
    /// Requests of one watch stream in flight to the apply role. An event loop also processes at
    /// most this many before it serves other connections.
    package static let watchRequestsMax = 128
    /// Watch requests of all clients that the apply role executes before it returns to writes.
    package static let watchRequestsPerRun = 64
    /// Memory for the requests of one connection that are being executed. Beyond it, flow control
    /// stops the client until some have ended.
    package static let clientRequestBytesMax = 32 << 20
    /// Watch events that wait for one connection, over all its streams. Beyond it, watchers read
    /// their events from the store later.
    package static let clientEventBytesMax = 32 << 20
    /// Queued hashes of the whole database.
    package static let scansMax = 16
    /// Queued ranges and transactions that may have to scan very many keys.
    package static let longReadsMax = 1_024
    /// Queued short reads that may have to wait for the disk.
    package static let coldReadsMax = 65_536
    /// Cached passwords of the v2 API that have been verified.
    package static let verifiedPasswordsMax = 1_024
    /// File descriptors that client connections cannot use (etcd's value). They are for files,
    /// mainly the log's, and for connections to and from other members.
    package static let reservedDescriptors = 150
    /// Minimum connection limit of all peer listeners together: six other members open about that
    /// many. If descriptors are few, these come out of `reservedDescriptors`.
    package static let peerConnectionsMin = 48
    /// The same for the metrics listeners.
    package static let metricsConnectionsMin = 8
}
