//  Data directories of other releases (Protocol/etcd-3.7.md 2.4).

import EtcdDataDirectory
import EtcdMembership
import EtcdStateMachine
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdAdmissionIO

@Suite("Release check", .oneAtATime)
struct ReleaseCheckTests {
    private let database = emptyV3State()

    private func check(_ own: SemanticVersion, cluster: String) throws(BootstrapError) {
        try ReleaseCheck.run(
            database, Cluster(version: cluster), own: own, newest: own, logger: .silent)
    }

    @Test("a cluster of a newer release is rejected with etcd's text and exit code")
    func newerCluster() {
        for (own, code) in [(.etcd35, 1), (.etcd36, 2)] as [(SemanticVersion, Int32)] {
            #expect {
                try check(own, cluster: "3.7.0")
            } throws: { error in
                "\(error)".hasPrefix(
                    "invalid downgrade; server version is lower than determined cluster version")
                    && (error as? BootstrapError)?.exitCode == code
            }
        }
    }

    @Test("a database of a newer release is rejected, although the cluster has been downgraded")
    func newerDatabase() throws {
        DatabaseRecords.setSchema(.etcd37, in: database.backend)
        try check(.etcd37, cluster: "3.6.0")
        #expect {
            try check(.etcd36, cluster: "3.6.0")
        } throws: { error in
            "\(error)".hasPrefix("version \"3.7.0\" is not supported")
                && (error as? BootstrapError)?.exitCode == 1
        }
        // Release 3.5 does not know the record.
        try check(.etcd35, cluster: "3.5.0")
    }
}
