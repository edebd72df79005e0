//  Facts about this member, derived from the settings and the host, that several rules need.

struct ConfiguredMember {
    let name: String
    let dataDirectory: String
    /// The WAL directory; empty if the WAL is in the data directory.
    let walDirectory: String
    /// How the data directory was chosen in our container image; `nil` outside that image.
    let imageDirectory: ImageDirectory?
    /// Whether the data directory already holds a member's data. The bootstrap settings are then
    /// ignored.
    let isInitialized: Bool
    /// Whether the data directory has that data, too, and not only a separate WAL directory.
    let hasData: Bool
    /// Whether this process runs as a v2 proxy. If the data directory holds a member's WAL, that
    /// member starts regardless of `--proxy`.
    let isProxy: Bool
    private let listenURLs: [ConfigURL]
    private let host: ConfigHost

    init(_ settings: Settings, host: ConfigHost) {
        name = settings.text("name").isEmpty ? "default" : settings.text("name")
        let path = settings.isSet("data-dir") ? settings.text("data-dir") : ""
        let given = path.isEmpty ? "\(name).etcd" : path
        imageDirectory = host.container.map { ImageDirectory(given, settings, in: $0) }
        dataDirectory = imageDirectory?.data ?? given
        walDirectory = imageDirectory?.log ?? settings.text("wal-dir")
        isInitialized = host.isInitialized(dataDirectory, walDirectory)
        hasData =
            host.mayHaveData
            || isInitialized && (walDirectory.isEmpty || host.exists("\(dataDirectory)/member"))
        isProxy = settings.text("proxy") != ProxySettings.Mode.off.rawValue && !isInitialized
        listenURLs = settings.urls("listen-peer-urls") + settings.urls("listen-client-urls")
        self.host = host
    }

    /// Returns whether another data directory holds a member's data.
    func isInitialized(in directory: String) -> Bool { host.isInitialized(directory, "") }

    /// Returns the address of the default route's interface.
    func defaultAddress() -> String? { host.defaultAddress() }

    /// Returns the addresses of a host name. May wait for a name server.
    func resolve(_ hostName: String) -> [String] { host.resolve(hostName) }

    /// The address at which other hosts probably reach this host, for suggested corrections.
    var reachableHost: String {
        let url = listenURLs.first { $0.hostIsIP && !$0.hostIsWildcard && !$0.hostIsLoopback }
        return url?.host ?? defaultAddress() ?? "ADDRESS-OF-THIS-HOST"
    }

    /// Returns the URL with `reachableHost` in place of a missing or wildcard host.
    func advertisable(_ url: ConfigURL) -> String {
        url.hostIsWildcard || url.host.isEmpty ? url.replacing(host: reachableHost) : url.text
    }
}
