//  Limits the size of a response, since a small transaction can request any amount of data.

import EtcdProto
import RuntimeCore

/// The number of bytes that may still be added to one response, and the memory that they may take.
struct ResponseBudget {
    private let bytesMax: Int
    /// The size of the response up to which records are copied. The others stay in the database.
    private let copiedBytesMax: Int
    private let memoryBytesMax: Int
    private var bytes = 0
    private var memoryBytes = 0
    /// The error for a client that waits for the response; `nil` while it is within its limits.
    var failure: MVCCError?

    init(ofRead bytesMax: Int, _ memory: MemoryBudget) {
        self.bytesMax = bytesMax
        copiedBytesMax =
            memory.isScarce(.responses) ? MemoryBudget.smallBytes : Limits.shortResponseBytesMax
        memoryBytesMax = memory.limit
    }

    /// A write copies little, because the responses of a whole batch are made before the first one
    /// counts against the memory budget.
    ///
    /// - Parameter bytesMax: 0 if no client waits for the response.
    init(ofWrite bytesMax: Int, _ memory: MemoryBudget) {
        self.bytesMax = bytesMax
        copiedBytesMax = MemoryBudget.smallBytes
        memoryBytesMax = memory.limit
    }

    /// Whether keys and values are still added to the response.
    var isOpen: Bool { bytesMax > 0 && failure == nil }
    var copiedBytesLeft: Int { max(0, copiedBytesMax - bytes) }

    /// Throws `responseTooLarge` unless a part with this size and this memory fits.
    func check(bytes size: Int, memoryBytes memory: Int) throws(MVCCError) {
        if size > bytesMax - bytes { throw .responseTooLarge(bytesMax: bytesMax) }
        if memory > memoryBytesMax - memoryBytes {
            throw .responseTooLarge(bytesMax: memoryBytesMax)
        }
    }

    /// Counts a part of the response, and sets `failure` if it does not fit.
    mutating func spend(bytes size: Int, memoryBytes memory: Int) {
        do throws(MVCCError) { try check(bytes: size, memoryBytes: memory) } catch {
            failure = error
        }
        bytes += size
        memoryBytes += memory
    }

    mutating func spend(_ list: KeyValueList) {
        spend(bytes: list.encodedBytes, memoryBytes: list.memoryBytes)
    }
}
