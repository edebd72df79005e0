//  Keeps a limited number of requests in flight, so that a cluster can share its fsyncs among them.

enum Concurrently {
    /// Runs `work` for each element, and passes the results to `ended` as they arrive.
    ///
    /// - Parameter weightMax: further work begins only while the running work weighs less.
    /// - Returns: the first error. No work begins after it, but the running work is completed.
    static func forEach<Element: Sendable, Value: Sendable, Failure: Error>(
        _ elements: some Sequence<Element>, weight: (Element) -> Int = { _ in 1 }, weightMax: Int,
        work: @escaping @Sendable (Element) async throws(Failure) -> Value,
        ended: (Element, Value) -> Void
    ) async -> Failure? {
        await withTaskGroup(of: (Element, Result<Value, Failure>).self) { group in
            var rest = elements.makeIterator()
            var running = 0
            var failure: Failure?
            while true {
                while failure == nil, running < weightMax, let element = rest.next() {
                    running += weight(element)
                    group.addTask {
                        do throws(Failure) {
                            return (element, .success(try await work(element)))
                        } catch {
                            return (element, .failure(error))
                        }
                    }
                }
                guard let (element, result) = await group.next() else { return failure }
                running -= weight(element)
                switch result {
                case .success(let value): ended(element, value)
                case .failure(let error): failure = failure ?? error
                }
            }
        }
    }
}
