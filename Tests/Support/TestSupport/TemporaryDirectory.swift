//  Real files of tests.

import Glibc
package import RuntimeCore
import RuntimePosix

/// A new directory that is deleted together with this object.
package final class TemporaryDirectory: Sendable {
    package let path: String

    package init() {
        var template = Array("/tmp/etcd-swift-test-XXXXXX".utf8CString)
        path = String(cString: mkdtemp(&template))
    }

    deinit { try? PosixFileSystem().removeTree(path) }
}

extension FileSystem {
    /// Creates or replaces a file. Does not fsync it.
    package func write(_ bytes: [UInt8], to path: String) throws(FileError) {
        let file = try open(path, .replace, permissions: 0o600)
        defer { file.close() }
        try file.write(bytes, at: 0)
    }
}
