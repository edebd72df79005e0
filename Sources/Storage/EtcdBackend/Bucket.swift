//  Identifies a bucket by its name in the file and a number in memory.

package import RuntimeCore

/// A named map from keys to values in the database; declared by the store that owns it.
package struct Bucket: Sendable, Hashable {
    package let name: Bytes
    /// The index of the bucket in views: small, and unique within a backend.
    package let number: Int
    /// Whether most keys are appended in order and never overwritten. Pages are then filled to 90
    /// %.
    package let isSequential: Bool

    package init(name: Bytes, number: Int, isSequential: Bool = false) {
        precondition(number >= 0 && number < 64, "numbers index an array")
        precondition(!name.isEmpty)
        self.name = name
        self.number = number
        self.isSequential = isSequential
    }
}

extension [Bucket] {
    /// One more than the highest bucket number, which is the size of an array indexed by them.
    var numberBound: Int { (map(\.number).max() ?? -1) + 1 }
}
