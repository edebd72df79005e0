//  Raises the index of a restored store (V2Keys.md, "The index after a restore").

extension V2Store {
    /// More changes than a cluster usually makes between a backup and its restore.
    private static let stepMax: UInt64 = 100_000_000
    private static let stepMin: UInt64 = 100_000

    /// Returns `index` after it has been raised `steps` times.
    ///
    /// Some clients keep an index in 32 bits, with or without a sign. So a step takes at most a
    /// sixteenth of what is left below the next of these limits. All members of a restored cluster
    /// must compute the same index, so this rule must never change.
    package static func raised(_ index: UInt64, steps: Int) -> UInt64 {
        (0..<steps).reduce(index) { index, _ in
            let limit = [UInt64(1) << 31, 1 << 32].first { index < $0 } ?? .max
            return index + min(stepMax, max(stepMin, (limit - index) / 16))
        }
    }

    /// Raises the index and clears the history, so that a watch from any earlier index fails with
    /// `eventIndexCleared`. Ends all watches, and stops recording the changes.
    package func raiseIndex(steps: Int) {
        var image = image
        image.currentIndex = Self.raised(currentIndex, steps: steps)
        image.history = V2History()
        image.history.noteRemoved(before: image.currentIndex + 1)
        replace(by: image)
    }
}
