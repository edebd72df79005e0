//  Makes new files for all machines, and tells the operator what to do with them.

import EtcdConfig
import EtcdDiagnosis
import EtcdTLS
import RuntimeCore

struct MachineFiles {
    let directory: SetupDirectory

    /// Makes the files, and commits all changes of the directory.
    ///
    /// - Parameter readings: the metrics of the members. What was revoked on one of them is revoked
    ///   for all, and so also for a new machine.
    func make(_ readings: [String: MetricsReading]) throws {
        for entry in readings.values.flatMap(\.revoked).sorted(by: { $0.serial < $1.serial }) {
            directory.record.revoked.add(entry.serial, isOfPeer: entry.isOfPeer)
        }
        try directory.issueToMembers()
        try directory.commit()
        warnOfFirstEnd()
    }

    func warnOfFirstEnd() {
        guard let first = directory.record.clientCertificates.min(by: { $0.end < $1.end }),
            first.end < directory.now + 30 * KeyPair.daySeconds
        else { return }
        directory.surroundings.warn(
            "the certificate of \(first.holder) is valid only until "
                + "\(CivilDate(unixSeconds: first.end).text()); run setup renew")
    }

    /// - Parameter first: a member whose old certificates the other files revoke.
    func writeSteps(first: String? = nil) {
        let places = directory.record.members.map(\.place)
        for place in places.filter({ $0.name == first }) + places.filter({ $0.name != first }) {
            directory.surroundings.write(
                "copy \("\(directory.shown)/\(place.name).tar".shellWord) to \(place.address), and "
                    + "run there: \(directory.surroundings.program) setup install "
                    + "\(place.name).tar\n")
        }
    }

    /// Warns of members that accept a certificate which the directory has revoked.
    func compareRevocations(_ readings: [String: MetricsReading]) {
        let revoked = directory.record.revoked
        for (name, reading) in readings.sorted(by: { $0.key < $1.key }) {
            guard let listed = reading.revocations?.map(\.serial),
                !Set(revoked.clients + revoked.peers).isSubset(of: listed)
            else { continue }
            directory.surroundings.warn(
                "\(name) accepts revoked certificates; install \(name).tar there")
        }
    }

    /// Warns of members that run with other settings than a new member would get.
    func compareSettings(_ readings: [String: MetricsReading]) {
        let wanted = directory.memberConfig?.sharedSettings ?? [:]
        for (name, reading) in readings.sorted(by: { $0.key < $1.key }) {
            let others = reading.settings.filter { wanted[$0] ?? $1 != $1 }.keys.sorted()
            if others.isEmpty { continue }
            directory.surroundings.warn(
                "\(name) runs with other values than \(directory.settingsPath) gives to a member: "
                    + others.map(Setting.variable).joined(separator: ", ")
                    + "; see cluster.md#change-the-settings")
        }
    }
}
