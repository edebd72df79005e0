//  Asks several members at once.

/// Runs `body` for all elements concurrently, and returns the results in the order of the elements.
package func concurrently<Element: Sendable, Result: Sendable>(
    _ elements: [Element], _ body: @escaping @Sendable (Element) async -> Result
) async -> [Result] {
    await withTaskGroup(of: (Int, Result).self) { group in
        for (place, element) in elements.enumerated() {
            group.addTask { (place, await body(element)) }
        }
        return await group.reduce(into: []) { $0.append($1) }
    }.sorted { $0.0 < $1.0 }.map(\.1)
}
