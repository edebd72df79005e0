//  Cancellation for requests that do not support it.

/// Returns the result of `query`, or `nil` as soon as the current task is cancelled, even if
/// `query` ignores the cancellation: a stop must not wait for unreachable members.
package func unlessCancelled<Value: Sendable>(
    _ query: @escaping @Sendable () async -> Value?
) async -> Value? {
    let (responses, response) = AsyncStream.makeStream(of: Value?.self)
    let requesting = Task<Void, Never> { _ = response.yield(await query()) }
    defer { requesting.cancel() }
    return await responses.first { _ in true } ?? nil
}
