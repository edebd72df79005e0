//  Durations of sending watch responses (Protocol/operations.md 1.1).

package import EtcdMVCC
import RuntimeCore

/// Histograms of the time that sending watch responses takes, updated on event loops. Responses
/// that are sent together count once.
package final class WatchSendMetrics: Sendable {
    private let events = Histogram(first: 0.001, count: 14)
    private let eventsPerEvent = Histogram(first: 0.001, count: 14)
    private let control = Histogram(first: 0.001, count: 14)
    private let progress = Histogram(first: 0.001, count: 14)

    init() {}

    package func observe(_ batch: [WatchDelivery], nanoseconds: UInt64) {
        let eventCount = batch.reduce(0) { $0 + $1.eventCount }
        if eventCount > 0 {
            events.observe(nanoseconds: nanoseconds)
            eventsPerEvent.observe(nanoseconds: nanoseconds / UInt64(eventCount))
        } else if batch.contains(where: { if case .progress = $0 { true } else { false } }) {
            progress.observe(nanoseconds: nanoseconds)
        } else {
            control.observe(nanoseconds: nanoseconds)
        }
    }

    func write(into text: inout MetricsText) {
        let prefix = "etcd_debugging_server_watch_send_loop_"
        text.histogram(
            prefix + "watch_stream_duration_seconds",
            "The total duration in seconds of running through the send loop watch stream response "
                + "all events.", [("", events)])
        text.histogram(
            prefix + "watch_stream_duration_per_event_seconds",
            "The average duration in seconds of running through the send loop watch stream "
                + "response, per event.", [("", eventsPerEvent)])
        text.histogram(
            prefix + "control_stream_duration_seconds",
            "The total duration in seconds of running through the send loop control stream "
                + "response.", [("", control)])
        text.histogram(
            prefix + "progress_duration_seconds",
            "The total duration in seconds of running through the progress loop control stream "
                + "response.", [("", progress)])
    }
}
