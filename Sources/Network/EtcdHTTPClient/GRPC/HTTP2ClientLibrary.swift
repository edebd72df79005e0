//  Client sessions of libnghttp2, whose C callbacks call `GRPCClientConnection`.

import CNGHTTP2
import EtcdNet

enum HTTP2ClientLibrary {
    /// As `HTTP2Library.makeSession`, for a client session that calls `owner`.
    static func makeSession(owner: GRPCClientConnection, streamWindow: Int32) -> OpaquePointer? {
        HTTP2Library.makeSession(
            nghttp2_session_client_new2, owner: owner, install: install,
            setting: (NGHTTP2_SETTINGS_ENABLE_PUSH, 0), streamWindow: streamWindow)
    }

    private static func install(_ callbacks: OpaquePointer?) {
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            _, frame, name, nameCount, value, valueCount, _, owner in
            guard let frame, let owner = GRPCClientConnection.from(owner),
                let call = owner.call(frame.pointee.hd.stream_id)
            else { return 0 }
            call.field(
                UnsafeRawBufferPointer(start: name, count: nameCount),
                UnsafeRawBufferPointer(start: value, count: valueCount))
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, owner in
            guard let frame, let owner = GRPCClientConnection.from(owner) else { return 0 }
            let flags = frame.pointee.hd.flags
            switch UInt32(frame.pointee.hd.type) {
            case NGHTTP2_SETTINGS.rawValue where flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) == 0:
                owner.settingsReceived()
            case NGHTTP2_GOAWAY.rawValue:
                owner.drain()
            default:
                break
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) {
            session, _, id, bytes, count, owner in
            // Extends the connection's window at once, so that a paused call does not block the
            // other calls.
            nghttp2_session_consume_connection(session, count)
            GRPCClientConnection.from(owner)?.call(id)?
                .received(UnsafeRawBufferPointer(start: bytes, count: count))
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, id, code, owner in
            GRPCClientConnection.from(owner)?.streamClosed(id, code: code)
            return 0
        }
    }

    static let supplyBody: nghttp2_data_source_read_callback = {
        _, id, memory, count, flags, _, owner in
        guard let call = GRPCClientConnection.from(owner)?.call(id), let flags else {
            return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue)
        }
        let frame = UnsafeMutableRawBufferPointer(start: memory, count: count)
        guard let (filled, isLast) = call.supply(frame) else {
            return Int(NGHTTP2_ERR_DEFERRED.rawValue)
        }
        if isLast { flags.pointee |= UInt32(NGHTTP2_DATA_FLAG_EOF.rawValue) }
        return filled
    }
}

extension GRPCClientConnection {
    fileprivate static func from(_ context: UnsafeMutableRawPointer?) -> GRPCClientConnection? {
        context.map { Unmanaged<GRPCClientConnection>.fromOpaque($0).takeUnretainedValue() }
    }
}
