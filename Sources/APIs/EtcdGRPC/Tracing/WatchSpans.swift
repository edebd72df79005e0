//  The spans of the watchers of one Watch call.

import EtcdMVCC
import EtcdProto

/// The spans of the watchers of one call. A span lasts from the creation of a watcher to its
/// cancellation or the end of the call. Rejected watchers have none. Use on the call's event loop
/// only.
struct WatchSpans {
    private let trace: CallTrace
    /// The spans of the create requests that have no response yet, oldest first.
    private var pending: [Span] = []
    private var running: [Int64: Span] = [:]

    init(_ trace: CallTrace) { self.trace = trace }

    mutating func requested(_ request: WatchCreateRequest) {
        pending.append(trace.begin(TracedOperation(request)))
    }

    mutating func delivered(_ delivery: WatchDelivery) {
        switch delivery {
        case .created(let id, _): if !pending.isEmpty { running[id] = pending.removeFirst() }
        case .cancelled(let id, _, _, _, let alsoCreated):
            if alsoCreated {
                if !pending.isEmpty { pending.removeFirst() }
            } else if let span = running.removeValue(forKey: id) {
                trace.end(span)
            }
        case .progress, .events: break
        }
    }

    mutating func end() {
        for span in running.values { trace.end(span) }
        running = [:]
    }
}
