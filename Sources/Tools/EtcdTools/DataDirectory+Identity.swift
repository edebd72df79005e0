//  Reads whose data a directory holds.

import EtcdBackend
package import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimePosix

extension DataDirectory {
    /// Returns the name and the peer URLs that the files of a stopped member record for it; `nil`
    /// if they cannot be read, or are in use.
    package func storedIdentity() -> (name: String, peerURLs: [String])? {
        guard let backend = try? DatabaseFile.open(database) else { return nil }
        defer { backend.close() }
        guard
            let id = try? WAL.survey(fileSystem: PosixFileSystem(), directory: wal).metadata?.nodeID
        else { return nil }
        return DatabaseRecords.membership(in: backend, otherwise: Cluster()).member(MemberID(id))
            .map { ($0.name, $0.peerURLs) }
    }
}
