//  Why an export or an import does not begin.

import EtcdToolSupport
import RuntimeCore

/// A key or a file that cannot be copied, and the reason.
struct Obstacle: Sendable, Equatable {
    /// The most obstacles that are listed. A search that needs requests ends after so many.
    static let countMax = 20

    let name: Bytes
    let reason: String
}

extension ToolError {
    /// Returns an error that lists the first obstacles below `title`, and then `ending`.
    init(_ title: String, _ obstacles: [Obstacle], ending: String = "Nothing was changed.") {
        var text: OutputText = "\(title):\n"
        for each in obstacles.sorted(byKey: { $0.name }).prefix(Obstacle.countMax) {
            text.add(line: "  \(quoted: each.name): \(each.reason)")
        }
        if obstacles.count > Obstacle.countMax {
            text.add(line: "  and \(obstacles.count - Obstacle.countMax) more")
        }
        self.init(Bytes(text.bytes).text + ending)
    }
}
