//  Names the memory limit in the log of a member or a proxy.

package import Logging
package import RuntimePosix

extension AvailableMemory {
    /// Logs the limit, and where it was read. Call it once at startup.
    package func log(to logger: Logger) {
        var metadata: Logger.Metadata = ["limit-bytes": "\(bytes)", "source": "\(source)"]
        metadata["path"] = path.map { .string($0) }
        logger.info("read the memory limit", metadata: metadata)
    }
}
