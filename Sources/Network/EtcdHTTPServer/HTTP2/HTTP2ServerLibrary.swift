//  Server sessions of libnghttp2, whose C callbacks call `HTTP2Session`.

import CNGHTTP2
import EtcdNet

enum HTTP2ServerLibrary {
    /// Creates a server session that calls `owner`; otherwise as `HTTP2Library.makeSession`.
    static func makeSession(owner: HTTP2Session) -> OpaquePointer? {
        let streams = min(
            owner.loop.settings.http2.concurrentStreams, HTTP2Limits.concurrentStreams)
        return HTTP2Library.makeSession(
            nghttp2_session_server_new2, owner: owner, install: install,
            setting: (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, streams),
            streamWindow: owner.loop.settings.servesClients
                ? HTTP2Library.narrowWindow : HTTP2Library.window
        ) { options in
            // `HTTP2FieldCheck` and `HTTP2Stream.accepts` replace the checks that this disables.
            nghttp2_option_set_no_http_messaging(options, 1)
            // Resets have no rate limit, because clients of etcd cancel the stream of every single
            // lease keep-alive. A cancelled call costs no more than any other call, and counts
            // towards the work budget.
            nghttp2_option_set_stream_reset_rate_limit(options, .max, .max)
        }
    }

    // MARK: Callbacks

    private static func install(_ callbacks: OpaquePointer?) {
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, owner in
            guard let frame else { return 0 }
            return HTTP2Session.with(owner) { owner in
                owner.fieldCheck.begin(isTrailers: !frame.pointee.isRequest)
                owner.headerLimiter.beginBlock()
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
                HTTP2ServerLibrary.frameReceived($0, session, frame.pointee)
            }
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) {
            session, flags, id, bytes, count, owner in
            HTTP2Session.with(owner) { owner in
                owner.received(
                    UnsafeRawBufferPointer(start: bytes, count: count), streamID: id,
                    HTTP2Session.stream(session, id),
                    endsStream: flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0)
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
        case NGHTTP2_SETTINGS.rawValue where frame.hd.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) != 0:
            owner.settingsAcknowledged()
        case NGHTTP2_GOAWAY.rawValue: owner.goAwayReceived()
        case NGHTTP2_RST_STREAM.rawValue: owner.work += 1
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
    /// Whether this is the HEADERS frame that begins a request, as opposed to its trailers.
    fileprivate var isRequest: Bool {
        UInt32(hd.type) == NGHTTP2_HEADERS.rawValue && headers.cat == NGHTTP2_HCAT_REQUEST
    }
}

extension HTTP2Session {
    /// Calls `body` with the `HTTP2Session` that owns the libnghttp2 session. It avoids reference
    /// counting, which would be expensive with a dozen callbacks for each request. That is safe,
    /// because the channel pipeline retains the owner.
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
