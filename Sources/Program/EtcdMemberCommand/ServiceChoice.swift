//  Decides whether to start a member or a v2 proxy.

import EtcdConfig
import Logging
import RuntimeCore
import RuntimePosix

/// What the server runs as: a member of a cluster, or a v2 proxy.
enum ServiceChoice: String, Sendable {
    case member, proxy

    /// Returns what to run. If the data directory has a `member` or `proxy` folder, that overrides
    /// `--proxy`, as in etcd. `DirectoryAccess` rejects a directory with both.
    static func of(_ config: ServerConfig, in files: PosixFileSystem, logger: Logger)
        -> ServiceChoice
    {
        let wanted: ServiceChoice = config.proxy.mode == .off ? .member : .proxy
        let names = (try? files.list(config.dataDirectory)) ?? []
        let found: ServiceChoice? =
            names.contains("member") ? .member : names.contains("proxy") ? .proxy : nil
        guard let found, found != wanted else { return wanted }
        logger.warning(
            """
            the server is already initialized as \(found.rawValue) before, starting as etcd \
            \(found.rawValue); --proxy is ignored
            """,
            metadata: [
                "data-dir": "\(config.dataDirectory)", "proxy": "\(config.proxy.mode.rawValue)",
            ])
        return found
    }
}
