//  The limits and work budgets of the HTTP/2 connections of a server.

enum HTTP2Limits {
    /// The maximum number of open streams of one connection. etcd has no limit; this one only stops
    /// faulty clients.
    static let concurrentStreams: UInt32 = 65_536
    /// Input bytes that libnghttp2 processes between two checks of the connection's work budget
    /// and rate limit: about 80 of the shortest gRPC messages that clients send.
    static let sliceBytes = 2 << 10
    /// Collected output is written to the socket when it reaches this size. Even with one more
    /// frame, it fits into one of the buffers that `ListenerLoop` reuses. A larger buffer would
    /// have to grow by copying for each write, which took a quarter of the CPU time of long
    /// responses.
    static let writtenBytes = 96 << 10
    /// Replaces `writtenBytes` while memory is scarce. A slow client then keeps a buffer of half
    /// the size.
    static let scarceWrittenBytes = 40 << 10
    /// The work that a connection may do before it yields to the other connections of its event
    /// loop. One received gRPC message or one stream reset counts as 1. The whole budget takes
    /// about 0.2 ms. Any input that takes `TurnQueue.turnTime` spends it, too.
    static let workBudget = 128
    /// How much of `workBudget` it costs to send `writtenBytes` of output, or to let streams that
    /// have become writable add more output.
    static let outputWork = 64
    /// Body parts that wait for a slow handler are joined up to this size.
    static let joinedPartBytes = 16 << 10
}
