//  The main bounds and intervals of a member, with their reasons. Many others are constants beside
//  the code that uses them. Sizes are in bytes, and times in milliseconds.

/// The main limits and intervals of a member. Sizes are in bytes, and times in milliseconds.
/// `MemoryShares` lowers some of the sizes in a process with little memory.
package enum Limits {
    /// The most proposals that may wait in the mailbox of the consensus role. Beyond this, clients
    /// receive "too many requests", so that memory stays bounded.
    package static let proposalQueueMax = 65_536
    /// The most bytes of audit records that may wait to be written. Further records are dropped and
    /// counted.
    package static let auditBytesMax = 4 << 20
    /// The most ended spans that may wait for the collector of traces. Further spans are dropped
    /// and counted (OpenTelemetry's value).
    package static let spanQueueMax = 2_048
    /// The most spans in one request to the collector of traces (OpenTelemetry's value).
    package static let spanBatchMax = 512
    /// The most memory for spans, which has room for a full queue of the largest ones.
    package static let spanBytesMax = 12 << 20
    /// The most bytes of a key in a span, so that long keys cannot fill the memory.
    package static let spanTextBytesMax = 1_024
    /// The most messages in the mailbox of a role. The roles' own messages are bounded by their
    /// work in flight. Clients' watch requests share the mailbox, and are rejected at this limit.
    package static let roleQueueMax = 1 << 20
    /// The number of committed but unapplied entries beyond which new proposals are rejected
    /// (etcd's value).
    package static let unappliedEntriesMax = 5_000
    /// The number of committed but unapplied entries beyond which lease revocations are rejected.
    /// It is higher than `unappliedEntriesMax` because revocations free space (etcd's value with
    /// the feature gate PriorityRequest).
    package static let unappliedBeforeRevocationMax = 10_000
    /// The three backlog limits. The first two bound the number and the size of the committed
    /// entries that wait for the disk or the apply role. The third bounds the number of writes that
    /// wait for the WAL. Beyond any of these limits, a member accepts no further entries, so that a
    /// stalled disk cannot fill its memory.
    package static let backlogEntriesMax = 100_000
    package static let backlogBytesMax = 256 << 20
    package static let backlogWritesMax = 16_384
    /// The most bytes of entries in one append message (etcd's value, visible on the wire).
    package static let appendMessageBytesMax = 1 << 20
    /// The most append messages in flight to one follower (etcd's value).
    package static let inflightAppendsMax = 512
    /// The most bytes of entries in flight to one follower, which stay in the leader's memory until
    /// they are sent. This fills a link of 800 Mbit/s with a round trip of 150 ms, which is more
    /// than TCP does with the default buffers of Linux.
    package static let inflightBytesMax = 16 << 20
    /// The most bytes of committed entries in one `Ready`, and so in one message to the apply role.
    /// It does not limit a run of that role, which takes all waiting messages before it replies.
    package static let applyBatchBytesMax = 4 << 20
    /// The most bytes of applied entries that stay in memory. They only save reads: a follower that
    /// needs older entries gets them from the WAL.
    package static let logCacheBytes = 2 << 20
    /// The size at which a WAL segment is finished (etcd's value).
    package static let walSegmentBytes = 64_000_000
    /// A snapshot is saved after this many bytes of entries, however few the entries are. The
    /// reason is that startup replays all entries after the last snapshot.
    package static let snapshotLogBytes = 2 * walSegmentBytes
    /// The most bytes of entries that are combined into one WAL write. On a full disk this bounds
    /// the cost of a retry, and entries that still fit are written.
    package static let walGroupBytesMax = 8 << 20
    /// However little memory there is, a message or a write may combine this many bytes.
    package static let batchBytesMin = 256 << 10
    /// The most bytes of applied entries that wait for their upload to the archive.
    package static let archiveBufferBytesMax = 64 << 20
    /// The most bytes of a backup that are read or written at a time.
    package static let backupPartBytesMax = 8 << 20
    /// The most memory for the times of revisions, which lasts for 28 hours of continuous writes.
    package static let timelineBytesMax = 6_400_000
    /// The memory for what clients do: enough to know who renews 100 000 leases.
    package static let usageBytesMax = 64 << 20
    /// The most bytes of the spare output buffers of all event loops together.
    package static let spareBufferBytesMax = 4 << 20
    /// The most memory for all connections to the metrics ports.
    package static let metricsBytesMax = 32 << 20
    /// The size of the longest valid WAL record. A greater length means that the length field is
    /// torn.
    package static let walRecordBytesMax = 256 << 20
    /// A saved v2 store that has only the membership is far smaller than this.
    package static let membershipBytesMax = 4 << 20
    /// The number of v2 events that are kept for watchers that start in the past (etcd's value).
    package static let v2EventHistoryMax = 1_000
    /// The most bytes of these events.
    package static let v2HistoryBytesMax = 64 << 20
    /// The number of compaction hashes that are kept for comparison with other members (etcd's
    /// value).
    package static let compactionHashesMax = 10
    /// The number of events by which a slow v2 watch stream may lag before it is ended (etcd's
    /// value).
    package static let v2StreamBacklogMax = 100
    /// Default bound of a request body on the client port (etcd's `max-request-bytes`, 1.5 MiB).
    package static let requestBytesMax = 1_572_864
    /// Longest response message of the v3 API (etcd's value). Also bounds the data collected for
    /// one response, because a small transaction can request any amount. A much larger size would
    /// not fit into the length fields of the wire format and of the libraries.
    package static let maxResponseBytes = 2_147_483_647
    /// Responses above this size are encoded while they are sent. A range request copies only
    /// about this many bytes of records; the remaining records stay in the database until they are
    /// encoded. For shorter responses, the thread switches would cost more than the copy.
    package static let shortResponseBytesMax = 512 << 10
    /// Replaces `shortResponseBytesMax` while memory is scarce, and for watch events, of which each
    /// watcher would get its own copy. It has room for one message of a snapshot.
    package static let copiedResponseBytesMax = 33 << 10
    /// The most bytes of request line and headers together, on any HTTP/1.1 connection (Go's
    /// default).
    package static let httpHeaderBytesMax = 1 << 20
    /// The most header fields in one request; legitimate clients send far fewer.
    package static let httpHeaderFieldsMax = 512
    /// The number of pipelined HTTP/1.1 requests that one connection may queue before reading
    /// pauses.
    package static let httpPipelinedRequestsMax = 64
    /// Time a client has to finish sending a request's headers.
    package static let httpHeaderTimeoutMilliseconds: UInt64 = 30_000
    /// Time for a TLS handshake, the check of the client's certificate included.
    package static let tlsHandshakeMilliseconds: UInt64 = 15_000
    /// The most messages that are queued for one peer. Further ones are dropped, which Raft
    /// tolerates.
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
    /// The shortest interval between the leader's proposals that expire v2 keys (etcd's value).
    package static let v2SyncMilliseconds: UInt64 = 500
    /// Period of cluster version negotiation by the leader (etcd's value).
    package static let versionNegotiationMilliseconds: UInt64 = 4_000
    /// The interval at which old snapshot files and WAL segments are deleted (etcd's value).
    package static let purgeMilliseconds: UInt64 = 30_000
    /// The pause before another attempt to prepare a WAL segment after the disk was full.
    package static let segmentRetryMilliseconds: UInt64 = 10_000
    /// The most bytes of applied writes that a follower keeps in memory while the disk is too full
    /// to commit them to the database. Beyond this the member stops, before the kernel kills it for
    /// its memory use. Its WAL has all of these writes.
    package static let databaseBacklogBytesMax = 512 << 20
    /// The most memory of the writes that wait for the next commit of the database.
    package static let writeBufferBytesMax = 64 << 20
    /// Free space in the database file that is not returned to the file system, because the next
    /// commits would need it again.
    package static let databaseFreeBytesMax = 16 << 20
    /// The most bytes that one commit moves so that the database file can shrink, and the pause
    /// between such commits. Together they add 1 MiB of disk writes per second.
    package static let movedBytesMax = 1 << 20
    package static let movePauseMilliseconds: UInt64 = 1_000
    /// The most queued bcrypt hashes and comparisons. Each takes nearly 0.1 s; the limit is about
    /// what two processors complete before the requests time out.
    package static let passwordWorkMax = 256
    /// The most requests of one watch stream that may be in flight to the apply role. An event loop
    /// also processes at most this many before it serves other connections.
    package static let watchRequestsMax = 128
    /// The most watch requests, of all clients, that the apply role executes before it returns to
    /// writes.
    package static let watchRequestsPerRun = 64
    /// The most bytes of requests that one connection has in execution. Beyond it, flow control
    /// stops the client until some have ended, so that the writes of others do not queue for long.
    package static let clientRequestBytesMax = 32 << 20
    /// How often a request is held while it is executed: as a Raft entry, in the buffers of the WAL
    /// and of the peers, and as a record of the database.
    package static let executionCopies = 4
    /// The most queued requests for a hash of the whole database.
    package static let scansMax = 16
    /// The most queued ranges and transactions that may have to scan very many keys.
    package static let longReadsMax = 1_024
    /// The most queued short reads that may have to wait for the disk.
    package static let coldReadsMax = 65_536
    /// The size of the cache of passwords that have been verified.
    package static let verifiedPasswordsMax = 1_024
    /// The number of file descriptors that client connections cannot use (etcd's value). They are
    /// reserved for files, mainly those of the WAL, and for connections to and from other members.
    package static let reservedDescriptors = 150
    /// The lowest connection limit of all peer listeners together; six other members open about
    /// that many connections. If descriptors are scarce, these come out of `reservedDescriptors`.
    package static let peerConnectionsMin = 48
    /// The lowest connection limit of all metrics listeners together.
    package static let metricsConnectionsMin = 8
}
