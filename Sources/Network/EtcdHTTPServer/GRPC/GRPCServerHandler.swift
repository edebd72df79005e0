//  The interface for handlers of gRPC calls. Unlike other HTTP/2 requests, a call reaches its
//  handler before its header fields are converted to strings, because such overhead is most of the
//  cost of a small call.

package import RuntimeCore

/// Serves the gRPC calls of a listener. Called on the event loop of the connection; must not block.
package protocol GRPCServerHandler: Sendable {
    /// Handles a new call: sets the stream's receiver or responds immediately.
    ///
    /// - Parameter fields: valid during this call only.
    func begin(_ stream: GRPCServerStream, fields: RequestFields)
}

/// Receives the messages of one call. Called on the connection's event loop.
package protocol GRPCServerStreamDelegate: AnyObject {
    /// Receives a complete message. `flags` is the byte before the message's length, and is 1 if
    /// the message is compressed.
    func received(_ message: Bytes, flags: UInt8)
    /// The input is not valid gRPC framing. No response has been sent.
    func receivedMalformed(_ error: GRPCFramingError)
    /// The client has ended its request (half-close).
    func requestEnded()
    /// The client has disconnected or reset the stream before the end of the response. No other
    /// method is called afterwards.
    func streamClosed()
    /// Enough output has been sent, so that the receiver may write more.
    func streamBecameWritable()
}

/// An error in the length prefixes that separate the messages of a request.
package enum GRPCFramingError: Error, Sendable, Hashable {
    /// A message states this length, which is more than the stream accepts.
    case tooLarge(Int)
    /// The stream ended inside a message.
    case truncated
}
