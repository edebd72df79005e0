//  The program's version, for `--version` and for scripts that read its first line.

package import RuntimeCore

package enum ProgramVersion {
    /// The etcd release whose APIs and file formats this program implements.
    package static let etcd = SemanticVersion(major: 3, minor: 7, patch: 5)
    /// The etcd releases that a member can act as, chosen by `--emulated-version`.
    package static let emulated = [
        SemanticVersion(major: 3, minor: 3, patch: 27),
        SemanticVersion(major: 3, minor: 4, patch: 45),
        SemanticVersion(major: 3, minor: 5, patch: 37),
        SemanticVersion(major: 3, minor: 6, patch: 18),
        etcd,
    ]
    package static let own = "0.1.0"

    /// Returns the etcd release that a member must act as, so that the cluster version stays at
    /// `version`.
    package static func release(keeping version: SemanticVersion) -> SemanticVersion {
        emulated.first { $0.line == version.line } ?? min(version.line, etcd)
    }

    #if arch(x86_64)
        package static let architecture = "amd64"
    #elseif arch(arm64)
        package static let architecture = "arm64"
    #elseif arch(powerpc64le)
        package static let architecture = "ppc64le"
    #else
        package static let architecture = "s390x"
    #endif

    /// The Swift compiler's version, which is reported in etcd's metric for the Go version.
    #if compiler(>=6.4)
        package static let compiler = "swift6.4 or later"
    #elseif compiler(>=6.3)
        package static let compiler = "swift6.3"
    #else
        package static let compiler = "swift6.2"
    #endif

    /// The output of `--version`: etcd's four lines, then our own. Scripts look for the labels, so
    /// the lines for the Git commit and the Go version stay, without values.
    package static let text = """
        etcd Version: \(etcd)
        Git SHA: Not provided
        Go Version: none (Swift)
        Go OS/Arch: linux/\(architecture)
        etcd-swift Version: \(own)

        """
}
