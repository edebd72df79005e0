//  The limits of watches, each with its reason.

package import RuntimeCore

extension WatchHub {
    /// Limits for the memory and the work of watches. Sizes in bytes.
    package struct Settings: Sendable {
        /// Minimum interval of progress notifications (etcd's value).
        package static let progressMillisecondsMin: UInt64 = 100

        /// Interval of progress notifications to an idle watcher, before jitter (etcd's value).
        package var progressMilliseconds: UInt64
        /// The maximum number of responses that wait for a slow stream (etcd's value). One more is
        /// allowed for each watcher of the stream, because a single write may concern all of them,
        /// and a watcher takes more memory than its response anyway.
        package var outboxDeliveriesMax = 128
        /// The maximum size of the events that wait for a slow stream. It bounds the memory for a
        /// client that stops reading. While at most half of it is used, a response of any size is
        /// accepted.
        package var outboxBytesMax = 8 << 20
        /// The maximum number of watchers that get past events in one `WatchHub.run` (etcd's
        /// value).
        package var runWatchersMax = 512
        /// The maximum number of watchers of closed streams that one `WatchHub.run` removes. That
        /// takes less than a millisecond.
        package var runRemovalsMax = 250
        /// The maximum number of revisions that one `WatchHub.run` reads from the history;
        /// `runBytesMax` limits their size. Reading that much takes a few milliseconds between two
        /// batches of writes.
        package var runRevisionsMax = 4_000
        package var runBytesMax = 8 << 20
        /// The maximum number of revisions in one response with past events (etcd's value).
        package var responseRevisionsMax = 1_000
        /// The size after which a response with past events takes no further revision.
        package var responseBytesMax = 1 << 20

        /// The pause after which watchers try again if there was no memory for their events.
        package var memoryRetryMilliseconds: UInt64 = 100
        /// The memory for the clients of this member.
        package var budget: MemoryBudget

        package init(progressMilliseconds: UInt64 = 600_000, budget: MemoryBudget = MemoryBudget())
        {
            self.progressMilliseconds = progressMilliseconds
            self.budget = budget
        }
    }
}
