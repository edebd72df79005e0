//  `setup list`, which shows the certificates of a cluster, and which of them the members use.

import EtcdTLS
import EtcdToolSupport
import RuntimeCore
import X509

enum CertificateList {
    static func text(of directory: SetupDirectory) async -> String {
        let record = directory.record
        let now = directory.now
        let presented = await directory.presentedCertificates()
        // A restore brings back the users of its backup.
        var users: [String] = []
        if !record.retiredUsers.isEmpty, !presented.isEmpty {
            try? await ClusterAccess.run(directory) {
                users = try await $0.users()
            }
        }
        func state(of issued: SetupRecord.Issued, isNewest: Bool) -> String {
            let isRevoked = record.revoked.contains(issued)
            let isOfMember = [.member, .peer].contains(issued.kind)
            let place = record.members.first { isOfMember && $0.place.name == issued.holder }?.place
            let serial = place.flatMap { presented[$0.name]?.serial }
            // A member installs both its certificates together, and they are recorded in a row.
            let own = record.issued.filter { $0.holder == issued.holder }
            let partner = zip(own, own.dropFirst()).first {
                $0.serial == serial && $1.kind == .peer
            }
            if issued.serial == serial || issued.serial == partner?.1.serial {
                return "in use" + (isRevoked ? ", REVOKED" : issued.end < now ? ", EXPIRED" : "")
            }
            if record.retiredUsers.contains(issued.user) {
                return users.contains(issued.user) ? "REMOVE AGAIN" : "removed"
            }
            if isRevoked { return "revoked" }
            if issued.end < now { return "expired" }
            guard isNewest else { return "superseded" }
            return place == nil ? "newest" : serial == nil ? "no response" : "NOT INSTALLED"
        }
        func row(
            _ holder: String, _ kind: String, _ serial: SerialNumber, _ end: Int, _ state: String
        )
            -> [String]
        {
            [
                holder, kind, serial.description,
                String(CivilDate(unixSeconds: end).text().prefix(10)), state,
            ]
        }
        var rows = [("ca", directory.authority), ("peer-ca", directory.peerAuthority)].map {
            name, pair in
            let end = pair.certificate.end
            return row(
                name, "CA", pair.certificate.serial, end, end < now ? "expired" : "newest")
        }
        let groups = Dictionary(grouping: record.issued) { "\($0.holder) \($0.kind.rawValue)" }
        for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
            rows += group.reversed().enumerated().compactMap { age, issued in
                let state = state(of: issued, isNewest: age == 0)
                if age > 0, issued.end < now, !state.hasPrefix("in use") { return nil }
                return row(issued.holder, issued.kind.rawValue, issued.serial, issued.end, state)
            }
        }
        return ResultTable.text(["holder", "kind", "serial", "valid until", "state"], rows)
    }
}
