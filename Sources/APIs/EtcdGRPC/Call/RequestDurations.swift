//  Durations of requests, in the groups of etcd 3.7 (Protocol/operations.md 1.1).

import NIOCore
import RuntimeCore

/// The durations of one type of request. Updated on event loops.
final class RequestDurations: Sendable {
    private let type: String
    private let succeeded = Histogram(first: 0.001, count: 14)
    private let failed = Histogram(first: 0.001, count: 14)

    init(type: String) { self.type = type }

    /// Creates the histograms of a method, or returns `nil` if etcd does not measure it.
    init?(of method: MethodDescriptor) {
        let isMeasured: Set = [
            "Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Alarm",
        ]
        switch (method.service, method.name) {
        case ("etcdserverpb.Auth", let name): type = name.hasPrefix("Auth") ? name : "Auth" + name
        case ("etcdserverpb.KV", "Compact"): type = "Compaction"
        case ("etcdserverpb.Maintenance", "Downgrade"): type = "DowngradeInfoSet"
        case (_, let name) where isMeasured.contains(name): type = name
        default: return nil
        }
    }

    func observe(_ time: TimeAmount, succeeded hasSucceeded: Bool) {
        let histogram = hasSucceeded ? succeeded : failed
        histogram.observe(nanoseconds: UInt64(max(0, time.nanoseconds)))
    }

    /// The histograms that have counted at least one request, with their labels.
    var histograms: [(labels: String, histogram: Histogram)] {
        [("false", failed), ("true", succeeded)].filter { $0.1.count > 0 }.map {
            ("type=\"\(type)\",success=\"\($0.0)\"", $0.1)
        }
    }
}
