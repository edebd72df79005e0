//  Finds out whether the data of a member has moved since it last ran with backups.

import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import Glibc
import NIOPosix
import RuntimeCore
import RuntimePosix

extension MemberBackups {
    /// Returns the move of this member's data; `nil` if it is in the same place. Call it before the
    /// `BackupRecord` is written.
    func findMove(for store: any BackupStore) async -> BackupTask.Move? {
        let (directory, url, urls) = (directory, store.url, advertisedURLs)
        return try? await NIOThreadPool.singleton.runIfActive { () -> BackupTask.Move? in
            let place = Self.place(of: directory, store: url, advertised: urls)
            guard let kind = place.move(in: directory, PosixFileSystem()) else { return nil }
            return BackupTask.Move(kind) {
                try await NIOThreadPool.singleton.runIfActive {
                    try place.write(to: directory, PosixFileSystem())
                }
            }
        }
    }

    /// The inode shows a copy with the same host name and path, as in another Kubernetes namespace.
    /// Only the advertised URLs show a clone of the whole volume there.
    private static func place(of directory: DataDirectory, store url: String, advertised: [String])
        -> BackupPlace
    {
        let files = PosixFileSystem()
        var name = [CChar](repeating: 0, count: 256)
        _ = gethostname(&name, name.count - 1)
        let host = name.prefix { $0 != 0 }.map(UInt8.init(bitPattern:))
        // The machine ID is confidential, so the file has only its checksum.
        let id = CRC32C.checksum(Bytes((try? files.contents(of: "/etc/machine-id")) ?? []))
        var status = stat()
        _ = stat(directory.member, &status)
        let urls = advertised.sorted().joined(separator: ",")
        return BackupPlace(
            machine:
                "\(String(decoding: host, as: UTF8.self)) \(id) \(urls)",
            files: "\(files.resolved(directory.root) ?? directory.root) \(status.st_ino) \(url)")
    }
}
