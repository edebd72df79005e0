//  How the client reads keys of a backup, without depending on the storage of a member.

package import EtcdConfig
package import EtcdProto
package import RuntimeCore

package struct BackupReader: Sendable {
    package struct Query: Sendable {
        /// A path or a URL.
        package var source: String
        /// The keys, with their revision or 0 for the last one; `nil` for all v2 keys.
        package var range: RangeRequest?
        /// Selects the newest backup of a URL until this time.
        package var time: WallTime?
        /// The id of the cluster that is to be changed, in hexadecimal.
        package var cluster = ""

        package init(source: String, range: RangeRequest?, time: WallTime?) {
            self.source = source
            self.range = range
            self.time = time
        }
    }

    /// What a backup records about the cluster that has made it.
    package struct Origin: Sendable {
        /// Its last revision; 0 for v2 keys.
        package var revision: Int64 = 0
        package let members: Set<UInt64>
        /// The text of a `LineageID`.
        package let history: String

        package init(members: Set<UInt64>, history: String) {
            self.members = members
            self.history = history
        }
    }

    package struct Content: Sendable {
        /// The path or the URL of the file.
        package let file: String
        /// 0 for v2 keys.
        package let revision: Int64
        /// A v2 directory has a slash at its end. A v2 key has the lease 1 if it or a directory
        /// above it has a TTL.
        package let pairs: [KeyValue]
        package let origin: Origin

        package init(file: String, revision: Int64, pairs: [KeyValue], origin: Origin) {
            self.file = file
            self.revision = revision
            self.pairs = pairs
            self.origin = origin
        }
    }

    /// The flags that `read` evaluates.
    package let flags: [ToolFlag]
    package let read: @Sendable (Query, ToolInvocation) async throws -> Content

    package init(
        flags: [ToolFlag], read: @escaping @Sendable (Query, ToolInvocation) async throws -> Content
    ) {
        self.flags = flags
        self.read = read
    }
}
