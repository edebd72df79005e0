//  A file for the local copy of a backup.

import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// A file in `TMPDIR` that is unlinked right after it is opened, so that its space is freed even if
/// this process crashes.
struct TemporaryFile {
    /// The open file. Its path is below `/proc/self/fd`, and is valid until `close`.
    let file: any File
    private let descriptor: CInt

    init() throws {
        let folder = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(folder)/etcd-backup-XXXXXX".utf8CString)
        descriptor = mkstemp(&template)
        guard descriptor >= 0 else { throw ToolError("cannot create a file in \(folder) (TMPDIR)") }
        unlink(template)
        file = try PosixFileSystem().open(
            "/proc/self/fd/\(descriptor)", .readWrite, permissions: 0o600)
    }

    func close() {
        file.close()
        _ = Glibc.close(descriptor)
    }
}
