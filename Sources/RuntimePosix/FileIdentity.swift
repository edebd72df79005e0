//  Distinguishes a file from its copies.

import CLinux
import Glibc

/// Returns a file's inode and, if the system reports it, its time of creation; `nil` if it is not
/// accessible. A copy has others, unless the whole file system was cloned. Renaming, a new owner
/// and another mount change neither.
package func fileIdentity(_ path: String) -> String? {
    var info = stat()
    guard stat(path, &info) == 0 else { return nil }
    // struct statx has its mask at byte 0, and the seconds and nanoseconds of STATX_BTIME at 80.
    let birthTime: UInt32 = 0x800
    var status = [UInt64](repeating: 0, count: 32)
    return status.withUnsafeMutableBytes { bytes in
        guard statx(AT_FDCWD, path, 0, birthTime, bytes.baseAddress) == 0,
            bytes.load(as: UInt32.self) & birthTime != 0
        else { return "\(info.st_ino)" }
        let seconds = bytes.load(fromByteOffset: 80, as: Int64.self)
        return "\(info.st_ino) \(seconds) \(bytes.load(fromByteOffset: 88, as: UInt32.self))"
    }
}
