//  Keeps a limited number of requests in flight, so that a cluster can share its fsyncs among them.

import EtcdNet
import EtcdToolSupport
import RuntimeCore

/// The error of a request to a cluster.
protocol RequestFailure: Error {
    var message: String { get }
}

extension GRPCStatus: RequestFailure {}
extension ToolError: RequestFailure {}

struct Concurrently {
    /// The most weight that runs at once. A heavier element runs alone.
    var weightMax: Int
    /// The wait after a rate limit has refused requests.
    var pause = Duration.milliseconds(200)
    /// After this many pauses without a success between them, a refusal is an error.
    private static let pausesMax = 25

    /// Runs `work` for each element, and passes the results to `ended` as they arrive. Work that a
    /// rate limit refuses is repeated after a pause, with half as much in flight.
    ///
    /// - Returns: the first error. No work begins after it, but the running work is completed.
    func forEach<Element: Sendable, Value: Sendable, Failure: RequestFailure>(
        _ elements: some Sequence<Element>, weight: (Element) -> Int = { _ in 1 },
        work: @escaping @Sendable (Element) async throws(Failure) -> Value,
        ended: (Element, Value) -> Void
    ) async -> Failure? {
        await withTaskGroup(of: (Element, Result<Value, Failure>).self) { group in
            var rest = elements.makeIterator()
            var (next, refused): ([Element], [Element]) = ([], [])
            var (limit, running, pauses) = (weightMax, 0, 0)
            var failure: Failure?
            while true {
                while failure == nil, refused.isEmpty, let element = next.popLast() ?? rest.next() {
                    guard running == 0 || running + weight(element) <= limit else {
                        next.append(element)
                        break
                    }
                    running += weight(element)
                    group.addTask {
                        do throws(Failure) {
                            return (element, .success(try await work(element)))
                        } catch {
                            return (element, .failure(error))
                        }
                    }
                }
                guard let (element, result) = await group.next() else {
                    // This pause also leaves the caller's next request room within the limit.
                    if limit < weightMax { try? await Task.sleep(for: pause) }
                    if failure != nil || refused.isEmpty { return failure }
                    next += exchange(&refused, with: []).reversed()
                    pauses += 1
                    continue
                }
                running -= weight(element)
                switch result {
                case .success(let value):
                    ended(element, value)
                    pauses = 0
                case .failure(let error)
                where error.message.contains("too many requests") && pauses < Self.pausesMax:
                    if refused.isEmpty { limit /= 2 }
                    refused.append(element)
                case .failure(let error): failure = failure ?? error
                }
            }
        }
    }
}

extension Concurrently {
    /// Returns the result of one request, which is repeated while a rate limit refuses it.
    static func one<Value: Sendable, Failure: RequestFailure>(
        _ request: @escaping @Sendable () async throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        var result: Value?
        let failure = await Concurrently(weightMax: 1).forEach([()]) { _ async throws(Failure) in
            try await request()
        } ended: {
            result = $1
        }
        if let failure { throw failure }
        return result!
    }
}
