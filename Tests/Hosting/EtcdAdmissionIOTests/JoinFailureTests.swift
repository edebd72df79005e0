//  What a newcomer concludes from the errors of a cluster.

import EtcdDataDirectory
import EtcdNet
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdAdmissionIO

@Suite("Errors of a join", .oneAtATime)
struct JoinFailureTests {
    @Test("errors of the cluster are recognised by their texts, and come with advice")
    func advice() {
        let down = JoinFailure(GRPCStatus(.unavailable, "etcdserver: unhealthy cluster"))
        #expect(down.isUnhealthyCluster && down.isTemporary)
        #expect(down.description.contains("is down. Start that member"))
        let joining = JoinFailure(
            GRPCStatus(.failedPrecondition, "etcdserver: too many learner members in cluster"))
        #expect(joining.isTemporary && joining.description.contains("--max-learners"))
        let denied = JoinFailure(GRPCStatus(.permissionDenied, "etcdserver: permission denied"))
        #expect(!denied.isTemporary && denied.description.contains("--join-user"))
        #expect(
            [down, joining, denied].map(\.situation) == [.noMajority, .wrongSettings, .noLogin])
    }

    @Test(
        "a failed connection counts as a credentials error only if a certificate was rejected",
        arguments: [
            ("remote error: tls: bad certificate", true),
            ("remote error: tls: certificate required", true),
            ("remote error: tls: protocol version not supported", false),
            ("connection refused", false),
        ])
    func connection(cause: String, isRejection: Bool) {
        let failure = JoinFailure(
            GRPCStatus(.unavailable, "a:2379: \(cause)"))
        #expect((failure.situation == .noLogin) == isRejection)
        #expect(failure.description.contains("--client-cert-file") == isRejection)
    }
}
