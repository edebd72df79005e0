//  Handles the pings of an HTTP/2 connection in both directions.

import CNGHTTP2
import EtcdNet
import NIOCore

extension HTTP2Session {
    /// Handles a client's ping. Returns false after too many pings, with a GOAWAY queued.
    func pingReceived() -> Bool {
        if info.isTLS, !loop.settings.http2.limitsPingsOverTLS { return true }
        if clientPings.admitsPing(now: .now(), hasStreams: hasStreams) { return true }
        let reason = Array("too_many_pings".utf8)
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue),
            nghttp2_session_get_last_proc_stream_id(session),
            NGHTTP2_ENHANCE_YOUR_CALM.rawValue, reason, reason.count)
        return false
    }

    /// Pings the client whenever nothing has arrived for the ping interval, until the connection
    /// closes.
    func startPinging() {
        guard loop.settings.http2.pingMilliseconds > 0 else { return }
        checkKeepAlive()
    }

    private func checkKeepAlive() {
        guard context != nil else { return }
        switch serverPings.next(now: .now()) {
        case .close: closeNow()
        case .wait(let time): checkKeepAlive(in: time)
        case .ping(let time):
            nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nil)
            flushSoon()
            checkKeepAlive(in: time)
        }
    }

    private func checkKeepAlive(in time: TimeAmount) {
        // Cancelled when the connection closes. A weak reference would slow down all reference
        // counting of the session.
        pingTimer = loop.timers.schedule(at: now + time) { self.checkKeepAlive() }
    }
}
