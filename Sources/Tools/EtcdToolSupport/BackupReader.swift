//  How the client reads keys of a backup, without depending on the storage of a member.

package import CommandLineParser
package import EtcdProto
package import RuntimeCore

/// A function that reads keys from a backup, with the flags that it needs. `EtcdTools` implements
/// it.
package struct BackupReader: Sendable {
    package struct Query: Sendable {
        /// A path or a URL.
        package var source: String
        /// The v3 keys to read, and their revision or 0 for the last one. `nil` reads all v2 keys
        /// instead.
        package var range: RangeRequest?
        /// If `source` is a URL, selects the state at this time.
        package var time: WallTime?
        /// The ID of the cluster into which the keys will be written, in hexadecimal.
        package var cluster = ""

        package init(source: String, range: RangeRequest?, time: WallTime?) {
            self.source = source
            self.range = range
            self.time = time
        }
    }

    /// What a backup records about the cluster that made it.
    package struct Origin: Sendable {
        /// The last revision in the backup; 0 for v2 keys.
        package var revision: Int64 = 0
        package let members: Set<UInt64>
        /// The cluster's lineage, as the text of a `LineageID`.
        package let history: String

        package init(members: Set<UInt64>, history: String) {
            self.members = members
            self.history = history
        }
    }

    package struct Content: Sendable {
        /// The path or the URL of the file.
        package let file: String
        /// The revision at which the keys were read; 0 for v2 keys.
        package let revision: Int64
        /// The keys and their values. For v2 keys, the name of a directory ends with a slash, and
        /// `lease` is 1 if the key or a directory above it has a TTL.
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
