//  Creates libnghttp2 sessions, one per connection. The C callbacks of servers call `HTTP2Session`.

import CNGHTTP2
import NIOCore

enum HTTP2Limits {
    /// etcd has no limit; this one only stops faulty clients.
    static let concurrentStreams: UInt32 = 65_536
    /// Receive window of the connection and of every stream.
    static let window: Int32 = 1 << 20
    /// Bytes of all fields of one request, counted as HPACK does (Go's value).
    static let headerListBytes = 1 << 20
    /// Bytes of incomplete requests held for one connection.
    static let collectedBytesMax = 256 << 20
    /// The memory of a stream without its fields and body.
    static let streamBytes = 1 << 10
    /// Queued acknowledgements of PING and SETTINGS for a client that does not read.
    static let outboundAcknowledgements = 1_000
    /// Entries of one SETTINGS frame.
    static let settingsEntries = 32
    /// Permitted stream resets, by the client or because of its errors: a burst and a rate. Beyond
    /// them the client's input is read more slowly, against rapid reset attacks.
    static let resetBurst = 500
    static let resetsPerSecond = 500
    /// Input bytes that libnghttp2 processes between two checks of the connection's turn and rate
    /// limits: about 80 of the shortest gRPC messages that clients send.
    static let sliceBytes = 2 << 10
    /// Pause after each slice while too many bytes of a connection's requests are being executed.
    /// Reading never stops, because the client may acknowledge responses or cancel requests.
    static let requestMemoryWait = TimeAmount.milliseconds(10)
    /// Output from which it is written to the socket. With one more frame, it fits into a buffer
    /// that `ListenerLoop` keeps. Larger ones would grow by copying for each write: a quarter of
    /// the CPU time of long responses.
    static let writtenBytes = 96 << 10
    /// The work after which other connections have their turn, in received gRPC messages: about a
    /// fifth of a millisecond.
    static let turnWork = 128
    /// The work of sending `writtenBytes`, or of letting emptied streams add more output.
    static let outputWork = 64
    /// The same while no other connection has work. Short turns would slow long responses by half.
    static let loneOutputWork = 8
    /// The pause after a turn. The event loop sleeps, so that other threads get a processor.
    static let turnPause = TimeAmount.microseconds(50)
    /// Body parts that wait for a slow handler are joined up to this size.
    static let joinedPartBytes = 16 << 10
    /// Unsent body bytes of one stream at which `isWritable` becomes false, and true again.
    static let streamHighWater = 256 << 10
    static let streamLowWater = 64 << 10
}

enum HTTP2Library {
    /// The functions of libnghttp2 that create a session.
    typealias Initializer = (
        UnsafeMutablePointer<OpaquePointer?>?, OpaquePointer?, UnsafeMutableRawPointer?,
        OpaquePointer?
    ) -> CInt

    /// Creates a server session that calls `owner`; otherwise as the other `makeSession`.
    static func makeSession(owner: HTTP2Session) -> OpaquePointer? {
        let streams = min(
            owner.loop.settings.http2.concurrentStreams, HTTP2Limits.concurrentStreams)
        return makeSession(
            nghttp2_session_server_new2, owner: owner, install: install,
            setting: (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, streams)
        ) { options in
            // `HTTP2FieldCheck` and `HTTP2Stream.accepts` replace the checks that this disables.
            nghttp2_option_set_no_http_messaging(options, 1)
            // Closes the connection as a last resort; `HTTP2Session.resets` slows the client down
            // long before.
            nghttp2_option_set_stream_reset_rate_limit(
                options, UInt64(HTTP2Limits.resetBurst) * 10,
                UInt64(HTTP2Limits.resetsPerSecond) * 2)
        }
    }

    /// Creates a session, and queues its SETTINGS. The owner frees it with `nghttp2_session_del`.
    /// `nil` if out of memory.
    ///
    /// - Parameters:
    ///   - install: sets the callbacks, which receive `owner`.
    ///   - setting: sent besides those that clients and servers have in common.
    ///   - configure: sets further options.
    static func makeSession(
        _ initialize: Initializer, owner: AnyObject, install: (OpaquePointer?) -> Void,
        setting: (id: nghttp2_settings_id, value: UInt32),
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
        nghttp2_option_set_max_outbound_ack(options, HTTP2Limits.outboundAcknowledgements)
        nghttp2_option_set_max_settings(options, HTTP2Limits.settingsEntries)
        configure(options)
        let context = Unmanaged.passUnretained(owner).toOpaque()
        var session: OpaquePointer?
        guard initialize(&session, callbacks, context, options) == 0 else { return nil }
        let settings = [
            setting, (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, UInt32(HTTP2Limits.headerListBytes)),
            (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, UInt32(HTTP2Limits.window)),
        ].map { nghttp2_settings_entry(settings_id: Int32($0.id.rawValue), value: $0.value) }
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        nghttp2_submit_settings(session, none, settings, settings.count)
        nghttp2_session_set_local_window_size(session, none, 0, HTTP2Limits.window)
        return session
    }

    // MARK: Callbacks

    private static func install(_ callbacks: OpaquePointer?) {
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, owner in
            guard let frame else { return 0 }
            return HTTP2Session.with(owner) { owner in
                owner.fieldCheck.begin(isTrailers: !frame.pointee.isRequest)
                owner.fieldAllowance.beginBlock()
                owner.fields.removeAll()
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_header_callback2(callbacks) {
            _, frame, name, value, _, owner in
            guard let frame else { return 0 }
            return HTTP2Session.with(owner) { owner in
                owner.fieldReceived(.init(name), .init(value), isRequest: frame.pointee.isRequest)
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { session, frame, owner in
            guard let frame else { return 0 }
            return HTTP2Session.with(owner) {
                HTTP2Library.frameReceived($0, session, frame.pointee)
            }
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) {
            session, flags, id, bytes, count, owner in
            HTTP2Session.with(owner) { owner in
                owner.received(
                    UnsafeRawBufferPointer(start: bytes, count: count), streamID: id,
                    HTTP2Session.stream(session, id),
                    isOfLastFrame: flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0)
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { session, frame, owner in
            guard let frame, frame.pointee.hd.type <= UInt8(NGHTTP2_HEADERS.rawValue) else {
                return 0
            }
            return HTTP2Session.with(owner) { owner in
                owner.clientPings.responseSent()
                guard frame.pointee.hd.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0,
                    let stream = HTTP2Session.stream(session, frame.pointee.hd.stream_id)
                else { return 0 }
                owner.responseSent(stream)
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { session, id, _, owner in
            HTTP2Session.with(owner) { owner in
                guard let stream = HTTP2Session.stream(session, id) else { return 0 }
                owner.streamClosed(stream)
                return 0
            }
        }
    }

    private static func frameReceived(
        _ owner: HTTP2Session, _ session: OpaquePointer?, _ frame: nghttp2_frame
    ) -> Int32 {
        let id = frame.hd.stream_id
        let ends = frame.hd.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0
        switch UInt32(frame.hd.type) {
        case NGHTTP2_HEADERS.rawValue:
            if frame.isRequest {
                owner.headersComplete(id, endsStream: ends)
            } else if let stream = HTTP2Session.stream(session, id) {
                owner.trailersComplete(stream, endsStream: ends)
            }
        case NGHTTP2_DATA.rawValue where ends:
            if let stream = HTTP2Session.stream(session, id) { owner.bodyComplete(stream) }
        case NGHTTP2_GOAWAY.rawValue: owner.clientIsLeaving = true
        case NGHTTP2_RST_STREAM.rawValue: owner.resets.use(1, now: owner.now)
        case NGHTTP2_PING.rawValue:
            let isResponse = frame.hd.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) != 0
            if isResponse {
                if frame.ping.opaque_data.0 == HTTP2Session.drainPing[0] { owner.stopAdmitting() }
            } else if !owner.pingReceived() {
                return Int32(NGHTTP2_ERR_CALLBACK_FAILURE.rawValue)
            }
        default:
            break
        }
        return 0
    }
}

extension nghttp2_frame {
    /// Whether this frame begins a request, and does not have trailers.
    fileprivate var isRequest: Bool {
        UInt32(hd.type) == NGHTTP2_HEADERS.rawValue && headers.cat == NGHTTP2_HCAT_REQUEST
    }
}

extension HTTP2Session {
    /// Calls `body` with the session that owns the libnghttp2 session. Without reference counting,
    /// which a dozen callbacks per request would make expensive; the channel pipeline retains the
    /// owner.
    @inline(__always)
    fileprivate static func with(
        _ context: UnsafeMutableRawPointer?, _ body: (HTTP2Session) -> Int32
    ) -> Int32 {
        guard let context else { return 0 }
        return Unmanaged<HTTP2Session>.fromOpaque(context)._withUnsafeGuaranteedRef(body)
    }

    /// The object of a stream, which `HTTP2Session` retains until the stream closes.
    fileprivate static func stream(_ session: OpaquePointer?, _ id: Int32) -> HTTP2Stream? {
        guard id > 0, let data = nghttp2_session_get_stream_user_data(session, id) else {
            return nil
        }
        return Unmanaged<HTTP2Stream>.fromOpaque(data).takeUnretainedValue()
    }
}
