//  What the checks need to know about the host, passed in so that they have no side effects.

/// The facts about the machine that the validation needs. Tests replace them.
package struct ConfigHost {
    /// Returns the address of the default route's interface.
    package var defaultAddress: () -> String?
    /// Returns whether these directories already hold a member's data. The bootstrap settings are
    /// then ignored.
    package var isInitialized: (_ dataDirectory: String, _ walDirectory: String) -> Bool
    /// Environment entries without `=`.
    package var invalidVariables: [String]
    /// Returns the addresses of a host name, or an empty list. Called only if names must be
    /// compared, possibly several times for one name.
    package var resolve: (_ host: String) -> [String]
    /// Returns whether the CAs in the file `trusted` accept certificates signed by a CA in the file
    /// `issuers`. An empty path means the system's CAs.
    package var sharesAuthority: (_ issuers: String, _ trusted: String) -> Bool
    /// The files of the container; `nil` if the program does not run in our container image.
    package var container: (any ContainerFiles)?
    /// Whether the member may have data that `isInitialized` cannot see.
    package var mayHaveData: Bool = false
    /// Whether a tool reads the settings, for which an unknown one is no reason to stop.
    var isTool: Bool = false
    /// Returns whether a path exists.
    package var exists: (_ path: String) -> Bool = { _ in true }
    /// Returns what would keep a member with a valid configuration from starting. Only
    /// `config check` calls it, because a startup takes these steps itself.
    package var tryStart: (ServerConfig) -> [ConfigProblem] = { _ in [] }

    /// This host as a tool sees it: no bootstrap setting and no unknown setting matters.
    package var forTool: ConfigHost {
        var host = self
        host.isInitialized = { _, _ in true }
        host.isTool = true
        return host
    }

    package init(
        defaultAddress: @escaping () -> String? = { nil },
        isInitialized: @escaping (_ dataDirectory: String, _ walDirectory: String) -> Bool = {
            _, _ in false
        },
        invalidVariables: [String] = [],
        resolve: @escaping (_ host: String) -> [String] = { _ in [] },
        sharesAuthority: @escaping (_ issuers: String, _ trusted: String) -> Bool = { $0 == $1 },
        container: (any ContainerFiles)? = nil
    ) {
        self.container = container
        self.sharesAuthority = sharesAuthority
        self.invalidVariables = invalidVariables
        self.defaultAddress = defaultAddress
        self.isInitialized = isInitialized
        self.resolve = resolve
    }
}
