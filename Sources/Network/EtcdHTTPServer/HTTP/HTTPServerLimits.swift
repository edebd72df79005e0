//  Limits of the HTTP server, in bytes and milliseconds.

import RuntimeCore

enum HTTPServerLimits {
    static let headerBytesMax = Limits.httpHeaderBytesMax
    static let headerFieldsMax = Limits.httpHeaderFieldsMax
    /// The maximum number of bytes of an ignored request body that are read and discarded to keep
    /// the connection usable. With a longer body, the connection closes (Go's value).
    static let discardedBodyMax = 256 << 10
    /// The maximum length of a chunk's size line, including its extensions (Go's value).
    static let chunkLineMax = 4_096
    /// The longest response body that is sent with Content-Length. Longer bodies use chunked
    /// encoding (Go's value, which clients can observe).
    static let statedLengthMax = 2_048
    /// Allowed excess of framing bytes over data in a chunked body (Go's value). It stops floods of
    /// tiny chunks with long extensions.
    static let chunkOverheadMax = 16 << 10
    /// The maximum size of the trailer fields of a chunked body, which are discarded.
    static let trailerBytesMax = 16 << 10
    /// The most memory that is reserved for a body because of its Content-Length, before the data
    /// arrives.
    static let bodyReserveMax = 64 << 10
    /// A channel is not writable from this many unsent bytes until a quarter of them are left.
    static let outputHighWater = 256 << 10
    /// Replaces `outputHighWater` for clients. Their output waits where it takes the least memory,
    /// such as in the database.
    static let clientHighWater = 16 << 10
    /// The largest part of a body that is copied into the output buffer. Larger parts are written
    /// to the channel without a copy.
    static let copiedBodyMax = 16 << 10
    /// Delay between the last response and closing while the client still sends. Closing
    /// immediately would reset the connection, and the client could lose the response (Go's value).
    static let lingerMilliseconds: Int64 = 500
    /// Longest wait for an HTTP/2 client to acknowledge the first GOAWAY of a graceful shutdown.
    static let drainNoticeMilliseconds: Int64 = 1_000
    /// How long a client that has half-closed its connection may wait for a response. The time is
    /// short, because a client that has closed its socket completely looks the same.
    static let halfClosedMilliseconds: Int64 = 1_000
    /// Delay before accepting again after running out of file descriptors or memory.
    static let acceptRetryMilliseconds: Int64 = 100
    /// Length of the kernel's accept queue. Linux reduces it to `net.core.somaxconn`.
    static let backlog: Int32 = 65_535
}
