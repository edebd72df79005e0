//  Where the member of our image keeps its data, so that it can take the place of other images.

/// What `ImageDirectory` needs to know about the files of a container. Paths are absolute, and need
/// not exist.
package protocol ContainerFiles {
    var workingDirectory: String { get }
    /// Returns a text that is equal for two paths of one data directory; `nil` if it has no member.
    func member(in directory: String) -> String?
    /// Whether files at this path outlive the container.
    func isOnVolume(_ path: String) -> Bool
    /// Whether this process could create files at this path.
    func isWritable(_ path: String) -> Bool
}

/// The data directory that the settings mean in the image which ours has replaced.
///
/// Images differ in their working directories, and Bitnami's has a fixed data directory. So the
/// place that holds data is taken, or else the first one that is on a volume. This is not left to
/// the entrypoint, because compose files replace that, or start the member from a shell.
struct ImageDirectory {
    /// Those of etcd until 3.5.6 and of Kubernetes, of later etcd, and of Bitnami.
    private static let workingDirectories = ["", "/var/lib/etcd", "/opt/bitnami/etcd"]
    private static let bitnami = "/bitnami/etcd/data"

    let data: String
    /// Empty without `--wal-dir`.
    let log: String
    private let placesWithData: [String]
    /// The absolute path of the settings, if it is not used.
    private let ignored: String?
    private let files: any ContainerFiles

    /// - Parameter given: the data directory according to the settings.
    init(_ given: String, _ settings: Settings, in files: any ContainerFiles) {
        func resolve(_ path: String, in base: String) -> String {
            path.isEmpty || path.hasPrefix("/") ? path : "\(base)/\(path)"
        }
        let bases =
            files.workingDirectory == "/" ? Self.workingDirectories : [files.workingDirectory]
        let log = settings.text("wal-dir")
        let named = bases.map { (data: resolve(given, in: $0), log: resolve(log, in: $0)) }
        // Bitnami's image overrides the variable, and does not start with the flag.
        let places =
            named + (settings.origin("data-dir") == .flag ? [] : [(Self.bitnami, named[0].log)])
        var seen = Set<String>()
        let used = places.filter {
            files.member(in: $0.data).map { seen.insert($0).inserted } ?? false
        }
        (self.data, self.log) =
            used.first ?? places.first { files.isOnVolume($0.data) }
            ?? named.first { files.isWritable($0.data) } ?? named[0]
        ignored = given.hasPrefix("/") && given != data ? given : nil
        placesWithData = used.map(\.data)
        self.files = files
    }

    func check(_ findings: ConfigDiagnostics) {
        if placesWithData.count > 1 {
            findings.error(
                "data-dir",
                "several places hold the data of a member: "
                    + placesWithData.joined(separator: ", ")
                    + ". Mount only the volume with the right one, or name it with the flag",
                corrections: placesWithData.map { "--data-dir \(Settings.shellQuoted($0))" })
        }
        if let ignored {
            findings.note(
                .warning, "data-dir",
                "using the directory of Bitnami's image instead of the configured directory",
                ["data-dir": data, "configured": ignored])
        }
        for path in [data, log] where !path.isEmpty && !files.isOnVolume(path) {
            findings.note(
                .warning, "data-dir",
                "the data is on no volume, and is lost when the container is removed",
                ["path": path, "recommended": "mount a volume at \(path)"])
        }
    }
}
