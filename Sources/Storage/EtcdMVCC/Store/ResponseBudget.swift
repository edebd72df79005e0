//  Limits the size of a response, since a small transaction can request any amount of data.

/// The number of bytes that may still be added to one response.
struct ResponseBudget {
    let bytesMax: Int
    private var bytes = 0

    /// - Parameter bytesMax: 0 if no client waits for the response.
    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Whether keys and values are still added to the response.
    var isOpen: Bool { bytes < bytesMax }
    var bytesLeft: Int { max(0, bytesMax - bytes) }
    /// Whether the response exceeds its limit and a client waits for it.
    var isExceeded: Bool { bytesMax > 0 && bytes >= bytesMax }

    mutating func spend(_ count: Int) { bytes += count }
    mutating func exceed() { bytes = max(bytes, bytesMax) }
}
