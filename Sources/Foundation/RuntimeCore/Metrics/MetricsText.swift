//  The text exposition of metrics with etcd's names.
//
//  Own types instead of swift-metrics: its handlers cannot set histogram bounds, and every update
//  goes through an existential and a lock; a counter here is an atomic add.

/// Writes the Prometheus text format, version 0.0.4.
package struct MetricsText: ~Copyable {
    package private(set) var bytes: [UInt8] = []

    package init() {}

    package mutating func counter(_ name: String, _ help: String, _ value: UInt64) {
        header(name, help, "counter")
        sample(name, "", format(Double(value)))
    }

    package mutating func gauge(_ name: String, _ help: String, _ value: Double) {
        header(name, help, "gauge")
        sample(name, "", format(value))
    }

    /// Appends a metric with several label sets. `labels` must have the form `a="b",c="d"` and be
    /// escaped.
    package mutating func family(
        _ name: String, _ help: String, type: String, _ samples: [(labels: String, value: Double)]
    ) {
        header(name, help, type)
        for each in samples { sample(name, each.labels, format(each.value)) }
    }

    package mutating func histogram(
        _ name: String, _ help: String, _ histograms: [(labels: String, histogram: Histogram)]
    ) {
        header(name, help, "histogram")
        let bucket = name + "_bucket"
        for (labels, histogram) in histograms {
            let (cumulative, sum, total) = histogram.snapshot
            let prefix = labels.isEmpty ? "" : labels + ","
            for (bound, count) in zip(histogram.bounds, cumulative) {
                sample(bucket, prefix + "le=\"\(format(bound))\"", String(count))
            }
            sample(bucket, prefix + "le=\"+Inf\"", String(total))
            sample(name + "_sum", labels, format(sum))
            sample(name + "_count", labels, String(total))
        }
    }

    /// Returns a text as it stands between the quotes of a label.
    package static func escaped(_ text: String) -> String {
        var escaped = ""
        for character in text.unicodeScalars {
            switch character {
            case "\\": escaped += "\\\\"
            case "\"": escaped += "\\\""
            case "\n": escaped += "\\n"
            default: escaped.unicodeScalars.append(character)
            }
        }
        return escaped
    }

    private mutating func header(_ name: String, _ help: String, _ type: String) {
        bytes += Array("# HELP \(name) \(help)\n# TYPE \(name) \(type)\n".utf8)
    }

    private mutating func sample(_ name: String, _ labels: String, _ value: String) {
        bytes.append(contentsOf: name.utf8)
        if !labels.isEmpty {
            bytes.append(UInt8(ascii: "{"))
            bytes.append(contentsOf: labels.utf8)
            bytes.append(UInt8(ascii: "}"))
        }
        bytes.append(UInt8(ascii: " "))
        bytes.append(contentsOf: value.utf8)
        bytes.append(UInt8(ascii: "\n"))
    }

    /// Formats a value as briefly as possible, without a fraction for whole numbers below 2^53.
    private func format(_ value: Double) -> String {
        if value == value.rounded(), abs(value) < 9_007_199_254_740_992 {
            return String(Int64(value))
        }
        return "\(value)"
    }
}
