//  Creates the libnghttp2 sessions of clients and servers, one per connection.

package import CNGHTTP2
package import NIOCore
package import RuntimeCore

package enum HTTP2Library {
    /// The receive window that suffices within one data centre.
    package static let window: Int32 = 1 << 20
    /// The receive window for any distance (the maximum of gRPC in Go). It is more than the largest
    /// TCP window that Linux allows by default.
    package static let distantWindow: Int32 = 16 << 20
    /// The receive window of a stream whose long messages must wait for the memory budget
    /// (HTTP/2's default, with which Go begins, too).
    package static let narrowWindow: Int32 = 65_535
    /// The maximum size of all header fields of one request, counted as HPACK does (Go's value).
    package static let headerListBytes = 1 << 20
    /// The maximum number of PING and SETTINGS acknowledgements that are queued while the other
    /// side does not read.
    static let outboundAcknowledgements = 1_000
    /// The maximum number of entries in one SETTINGS frame.
    static let settingsEntries = 32

    /// The functions of libnghttp2 that create a session.
    package typealias Initializer = (
        UnsafeMutablePointer<OpaquePointer?>?, OpaquePointer?, UnsafeMutableRawPointer?,
        OpaquePointer?
    ) -> CInt

    /// Creates a session, and queues its SETTINGS. The owner frees it with `nghttp2_session_del`.
    /// `nil` if out of memory.
    ///
    /// - Parameters:
    ///   - install: sets the callbacks, which receive `owner`.
    ///   - setting: sent besides those that clients and servers have in common.
    ///   - streamWindow: the receive window with which each stream begins.
    ///   - configure: sets further options.
    package static func makeSession(
        _ initialize: Initializer, owner: AnyObject, install: (OpaquePointer?) -> Void,
        setting: (id: nghttp2_settings_id, value: UInt32), streamWindow: Int32,
        configure: (OpaquePointer?) -> Void = { _ in }
    ) -> OpaquePointer? {
        var callbacks: OpaquePointer?
        guard nghttp2_session_callbacks_new(&callbacks) == 0 else { return nil }
        defer { nghttp2_session_callbacks_del(callbacks) }
        install(callbacks)
        var options: OpaquePointer?
        guard nghttp2_option_new(&options) == 0 else { return nil }
        defer { nghttp2_option_del(options) }
        nghttp2_option_set_no_auto_window_update(options, 1)
        nghttp2_option_set_no_closed_streams(options, 1)
        nghttp2_option_set_max_outbound_ack(options, outboundAcknowledgements)
        nghttp2_option_set_max_settings(options, settingsEntries)
        configure(options)
        let context = Unmanaged.passUnretained(owner).toOpaque()
        var session: OpaquePointer?
        guard initialize(&session, callbacks, context, options) == 0 else { return nil }
        let settings = [
            setting, (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, UInt32(headerListBytes)),
            (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, UInt32(streamWindow)),
        ].map { nghttp2_settings_entry(settings_id: Int32($0.id.rawValue), value: $0.value) }
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        nghttp2_submit_settings(session, none, settings, settings.count)
        nghttp2_session_set_local_window_size(session, none, 0, window)
        return session
    }

    /// Raises the receive window of a stream, or that of the connection for stream 0.
    package static func widenWindow(of stream: Int32, to bytes: Int32, in session: OpaquePointer?) {
        nghttp2_session_set_local_window_size(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, bytes)
    }

    /// Returns the right to a window for 1 Gbit/s at this distance, or to a smaller one if `budget`
    /// is short. For example, that is 1 MiB up to a round trip of 4 ms, and 16 MiB from 67 ms.
    package static func wideWindow(roundTrip: TimeAmount, in budget: MemoryBudget)
        -> MemoryBudget.WideWindow?
    {
        // Twice the bytes in flight, because libnghttp2 extends a window when half of it is used.
        let wanted = min(max(roundTrip.nanoseconds / 4, Int64(window)), Int64(distantWindow))
        return MemoryBudget.WideWindow(Int(window)...Int(wanted), in: budget)
    }
}
