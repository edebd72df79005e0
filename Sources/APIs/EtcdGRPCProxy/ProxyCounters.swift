//  The metrics of the proxy, with etcd's names (Protocol/operations.md 1.5).

package import RuntimeCore
import Synchronization

/// The counters of the gRPC proxy. Updated from any thread. As in etcd, members expose these
/// metrics too, where they stay 0.
package final class ProxyCounters: Sendable {
    let cacheHits = Counter()
    let cacheMisses = Counter()
    /// The number of events that clients received beyond the single copy that a member sent.
    let coalescedEvents = Counter()
    /// The number of client watches that share another watch on a member, instead of having their
    /// own.
    let coalescedWatches = Atomic<Int>(0)

    package init() {}

    package func write(into text: inout MetricsText, cachedResponses: Int) {
        text.gauge(
            "etcd_grpc_proxy_cache_hits_total", "Total number of cache hits",
            Double(cacheHits.total))
        text.gauge(
            "etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached",
            Double(cachedResponses))
        text.gauge(
            "etcd_grpc_proxy_cache_misses_total", "Total number of cache misses",
            Double(cacheMisses.total))
        text.counter(
            "etcd_grpc_proxy_events_coalescing_total", "Total number of events coalescing",
            coalescedEvents.total)
        text.gauge(
            "etcd_grpc_proxy_watchers_coalescing_total",
            "Total number of current watchers coalescing",
            Double(coalescedWatches.load(ordering: .sequentiallyConsistent)))
    }
}
