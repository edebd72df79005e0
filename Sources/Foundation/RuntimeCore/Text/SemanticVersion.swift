//  The version of a program, a cluster or a database schema.

/// A `major.minor.patch` version; a pre-release or build suffix is ignored.
package struct SemanticVersion: Sendable, Hashable, Comparable, CustomStringConvertible {
    package let major: Int
    package let minor: Int
    package let patch: Int

    package init(major: Int, minor: Int, patch: Int = 0) {
        self.major = major
        self.minor = minor
        self.patch = patch
    }

    /// Parses a version such as `3.5.17`. Returns `nil` if the text is not a version.
    package init?(_ text: some StringProtocol) {
        let core = text.prefix { $0 != "-" && $0 != "+" }
        let parts = core.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3,
            parts.allSatisfy({ $0.utf8.allSatisfy { (0x30...0x39).contains($0) } }),
            let major = Int(parts[0]), let minor = Int(parts[1]), let patch = Int(parts[2])
        else { return nil }
        self.init(major: major, minor: minor, patch: patch)
    }

    package static func < (left: SemanticVersion, right: SemanticVersion) -> Bool {
        (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
    }

    /// The release line: this version with patch 0, which is the format of a cluster version.
    package var line: SemanticVersion { SemanticVersion(major: major, minor: minor) }
    /// The only version to which a cluster of this version can be downgraded; invalid for `x.0`.
    package var lineBelow: SemanticVersion { SemanticVersion(major: major, minor: minor - 1) }

    package var description: String { "\(major).\(minor).\(patch)" }
    /// The version without its patch number, such as `3.7`.
    package var majorMinor: String { "\(major).\(minor)" }
}

/// The releases of etcd on which behaviour depends.
extension SemanticVersion {
    package static let etcd35 = SemanticVersion(major: 3, minor: 5)
    package static let etcd36 = SemanticVersion(major: 3, minor: 6)
    package static let etcd37 = SemanticVersion(major: 3, minor: 7)
}
