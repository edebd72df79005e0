//  `setup list`, which shows the certificates of a cluster, and which of them the members use.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix
import X509

enum CertificateList {
    static func text(of directory: SetupDirectory) async -> String {
        let record = directory.record
        let now = CivilDate(SystemClock().now().wall).unixSeconds
        let options = directory.clientSettings.tls
        let ends = await concurrently(record.endpoints) { await presentedEnd(at: $0, options) }
        let presented = Dictionary(zip(record.endpoints, ends)) { first, _ in first }
            .compactMapValues(\.self)
        // A restore brings back the users of its backup.
        var users: [String] = []
        if !record.retiredUsers.isEmpty, !presented.isEmpty {
            try? await ClusterAccess.run(directory) {
                users = try await $0.call(AuthUserListRequest()).users
            }
        }
        func state(of issued: SetupRecord.Issued, isNewest: Bool) -> String {
            if record.retiredUsers.contains(issued.user) {
                return users.contains(issued.user) ? "REMOVE AGAIN" : "removed"
            }
            let place = record.members.first { $0.user == issued.user }?.place
            // A member installs both its certificates together, and they expire together.
            let end = place.flatMap { presented[$0.clientURL] }
            if end == issued.end { return issued.end < now ? "in use, EXPIRED" : "in use" }
            if issued.end < now { return "expired" }
            guard isNewest else { return "superseded" }
            return place == nil ? "newest" : end == nil ? "no response" : "NOT INSTALLED"
        }
        func row(_ holder: String, _ kind: String, _ serial: String, _ end: Int, _ state: String)
            -> [String]
        {
            [holder, kind, serial, String(CivilDate(unixSeconds: end).text().prefix(10)), state]
        }
        var rows = [("ca", directory.authority), ("peer-ca", directory.peerAuthority)].map {
            name, pair in
            let end = pair.certificate.end
            return row(
                name, "CA", pair.certificate.serialText, end, end < now ? "expired" : "newest")
        }
        let groups = Dictionary(grouping: record.issued) { "\($0.holder) \($0.kind.rawValue)" }
        for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
            rows += group.reversed().enumerated().map { age, issued in
                row(
                    issued.holder, issued.kind.rawValue, issued.serial, issued.end,
                    state(of: issued, isNewest: age == 0))
            }
        }
        return ResultTable.text(["holder", "kind", "serial", "valid until", "state"], rows)
    }

    /// Returns when the certificate at a URL expires, which differs for each file of a member;
    /// `nil` if the member does not respond.
    static func presentedEnd(at url: String, _ options: TLSOptions) async -> Int? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        return try? await CertificateSummary.presented(
            by: url, options, timeout: .seconds(2), on: loop
        )
        .get().first?.notAfter
    }
}
