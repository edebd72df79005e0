//  The limits and work budgets of the HTTP/2 connections of a server.

import NIOCore

enum HTTP2Limits {
    /// etcd has no limit; this one only stops faulty clients.
    static let concurrentStreams: UInt32 = 65_536
    /// Bytes of incomplete requests held for one connection.
    static let collectedBytesMax = 256 << 20
    /// The memory of a stream without its fields and body.
    static let streamBytes = 1 << 10
    /// Input bytes that libnghttp2 processes between two checks of the connection's work budget
    /// and rate limit: about 80 of the shortest gRPC messages that clients send.
    static let sliceBytes = 2 << 10
    /// The size at which collected output is written to the socket. With one more frame, it fits
    /// into a buffer that `ListenerLoop` keeps. Larger buffers would grow by copying for each
    /// write, which took a quarter of the CPU time of long responses.
    static let writtenBytes = 96 << 10
    /// The work after which a connection yields to the others of its event loop, in received gRPC
    /// messages or stream resets: about a fifth of a millisecond.
    static let workBudget = 128
    /// The work of sending `writtenBytes`, or of letting emptied streams add more output.
    static let outputWork = 64
    /// The delay before a connection continues. NIO polls its sockets only when no task is due,
    /// and has no other way to yield to them. Polling takes about as long, so no time is lost.
    static let yieldDelay = TimeAmount.microseconds(5)
    /// Body parts that wait for a slow handler are joined up to this size.
    static let joinedPartBytes = 16 << 10
    /// Unsent body bytes of one stream at which `isWritable` becomes false, and true again.
    static let streamHighWater = 256 << 10
    static let streamLowWater = 64 << 10
}
