//  Finds the data directory in our container image, so that the image can replace other etcd
//  images.

/// What `ImageDirectory` needs to know about the files of a container. Paths are absolute, and need
/// not exist.
package protocol ContainerFiles {
    var workingDirectory: String { get }
    /// Returns an identifier of the member data in `directory`, or `nil` if there is none. Two
    /// paths to the same directory give the same identifier.
    func member(in directory: String) -> String?
    /// Returns whether the path is on a volume, so that its files outlive the container.
    func isOnVolume(_ path: String) -> Bool
    /// Whether this process could create files at this path.
    func isWritable(_ path: String) -> Bool
}

/// The data directory of a member in our container image, which may have replaced another etcd
/// image.
///
/// The same settings mean different paths in different images: their working directories differ,
/// and Bitnami's has a fixed data directory. This type chooses the candidate that holds data, or
/// else the first one on a volume. The entrypoint script cannot do this, because Compose files
/// often replace or bypass it.
struct ImageDirectory {
    /// The working directories of other images: `/` (etcd up to 3.5.6, and Kubernetes), that of
    /// later etcd images, and Bitnami's.
    private static let workingDirectories = ["", "/var/lib/etcd", "/opt/bitnami/etcd"]
    private static let bitnami = "/bitnami/etcd/data"

    let data: String
    /// The WAL directory; empty without `--wal-dir`.
    let log: String
    private let placesWithData: [String]
    /// The configured data directory, if it is an absolute path and another directory is used
    /// instead.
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
                "the data is not on a volume, and is lost when the container is removed",
                ["path": path, "recommended": "mount a volume at \(path)"])
        }
    }
}
