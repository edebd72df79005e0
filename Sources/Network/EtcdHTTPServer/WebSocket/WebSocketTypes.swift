//  The interface between WebSocket connections and their handlers.

package import NIOCore

/// How to serve a WebSocket connection.
package struct WebSocketPlan {
    /// Sent in the response to the handshake.
    package var subprotocol: String?
    /// The connection closes after a longer message.
    package var messageBytesMax: Int
    /// Creates the sink for the client's messages, one per call of `receive`. The writer may be
    /// used immediately. `complete` is never called; `fail` is called once after the connection has
    /// closed.
    package var open: (any WebSocketWriter) -> any HTTPBodySink

    package init(
        subprotocol: String?, messageBytesMax: Int,
        open: @escaping (any WebSocketWriter) -> any HTTPBodySink
    ) {
        self.subprotocol = subprotocol
        self.messageBytesMax = messageBytesMax
        self.open = open
    }
}

/// Sends messages to a WebSocket client. Use on `eventLoop` only. Calls after the end are ignored.
package protocol WebSocketWriter: AnyObject {
    var eventLoop: any EventLoop { get }
    /// False once the client has disconnected or the connection is closing.
    var isOpen: Bool { get }
    /// False while the transport holds more unsent bytes than its high-water mark.
    var isWritable: Bool { get }
    /// Called once if the client disconnects before `finish`.
    var onClose: (() -> Void)? { get set }
    /// Called whenever `isWritable` becomes true again.
    var onWritable: (() -> Void)? { get set }

    /// Queues a text message, which is flushed at the end of the event loop iteration.
    ///
    /// - Parameter isFinal: false for a fragment, which the next call continues.
    func send(text: ByteBuffer, isFinal: Bool)
    /// Sends queued messages and closes the connection. Like etcd, sends no close frame.
    func finish()
    /// Closes the connection immediately.
    func abort()
    /// See `HTTPResponder.beginWaiting`.
    func beginWaiting()
}
