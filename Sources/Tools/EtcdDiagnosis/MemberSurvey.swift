//  What a running member knows of its cluster, as the input of the rules of `diagnose`.

package import EtcdDataDirectory
import EtcdMembership
package import EtcdProto
import Raft
import RuntimeCore

/// The measurements behind the findings of the console.
///
/// A member has no credentials for the client ports of others, and may not reach them. So it knows
/// the status of all members, but only its own metrics and certificates, and it reads no keys.
package struct MemberSurvey: Sendable {
    /// The time between the two readings of the metrics.
    package static let windowSeconds: Int64 = 2

    private let members: [MemberCondition]
    private let localID: UInt64
    private let alarms: [AlarmMember]
    private let hasQuorum: Bool
    private let metrics: (earlier: [UInt8], latest: [UInt8])
    private let certificateFiles: [String]
    private let unixSeconds: Int
    /// The busiest keys of all members.
    package var usage: UsageReport?

    /// - Parameters:
    ///   - hasQuorum: whether a linearizable read on the local member has succeeded.
    ///   - metrics: two readings of the local `/metrics`, `windowSeconds` apart.
    package init(
        members: [MemberCondition], localID: UInt64,
        alarms: [AlarmMember], hasQuorum: Bool, metrics: (earlier: [UInt8], latest: [UInt8]),
        certificateFiles: [String], unixSeconds: Int
    ) {
        self.members = members
        self.localID = localID
        self.alarms = alarms
        self.hasQuorum = hasQuorum
        self.metrics = metrics
        self.certificateFiles = certificateFiles
        self.unixSeconds = unixSeconds
    }

    /// Returns the findings as `diagnose --write-out=json` does. Reads files, and so may block.
    package func json() -> [UInt8] {
        Array(DiagnosisReport(measurements(), program: "etcd-swift").json.utf8)
    }

    func measurements() -> Measurements {
        var found = Measurements()
        found.now = unixSeconds
        found.alarms = alarms
        found.knowsAlarms = true
        found.usage = usage
        found.hidesNames = true
        found.certificates = Measurements.Certificate.inFiles(certificateFiles)
        let own = members.first { $0.member.id.rawValue == localID }?.status ?? StatusResponse()
        found.uncomparedBytes = max(1, own.dbSizeInUse)
        found.members = members.map { condition in
            let listed = condition.member
            let status = condition.status
            var member = Measurements.Member(id: listed.id.rawValue)
            member.name = listed.name
            member.isLearner = listed.isLearner
            member.clientURLs = listed.clientURLs
            member.peerURLs = listed.peerURLs
            member.wait = condition.wait
            member.failure = "no response at \(listed.peerURLs.joined(separator: ","))"
            member.healthError = status?.errors.joined(separator: "; ") ?? ""
            member.status = member.id == localID ? status : status.map { Self.peer($0, own: own) }
            if member.id == localID {
                member.read = hasQuorum ? .succeeded : .failed("no response in time")
                member.metrics = MemberMetrics(
                    latest: MetricsReading(String(decoding: metrics.latest, as: UTF8.self)),
                    earlier: MetricsReading(String(decoding: metrics.earlier, as: UTF8.self)),
                    seconds: Double(Self.windowSeconds))
            }
            return member
        }
        return found
    }

    /// Returns the status of another member, adjusted so that values which the peer port does not
    /// provide cause no false findings.
    private static func peer(_ reported: StatusResponse, own: StatusResponse) -> StatusResponse {
        var status = reported
        // Only the metrics of a member show how many bytes count against its quota, and those of a
        // peer are not available.
        status.dbSizeQuota = 0
        // etcd reports only its version on its peer port. That does not mean that it has no leader.
        if status.header == nil {
            status.leader = own.leader
            status.raftAppliedIndex = own.raftIndex
        }
        return status
    }
}
