//  Formats a number of bytes as etcd does in log messages and errors.

package enum SizeText {
    private static let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]

    /// Formats a size in powers of 1000, with one decimal below 10, such as `2.1 GB` or `64 MB`.
    package static func text(_ bytes: Int) -> String {
        if bytes < 10 { return "\(bytes) B" }
        var unit = 0
        var scale = 1.0
        while unit + 1 < units.count, Double(bytes) / scale >= 1_000 {
            scale *= 1_000
            unit += 1
        }
        let tenths = (Double(bytes) / scale * 10 + 0.5).rounded(.down)
        // Without decimals, Go rounds halves to even.
        return tenths < 100
            ? "\(Int(tenths) / 10).\(Int(tenths) % 10) \(units[unit])"
            : "\(Int((tenths / 10).rounded(.toNearestOrEven))) \(units[unit])"
    }
}
