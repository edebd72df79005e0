//  `setup renew`, which replaces credentials, and revokes those that are lost.

import EtcdDiagnosis
import EtcdTLS
import EtcdToolSupport
import RuntimeCore
import X509

struct RenewalTask {
    private enum Holder {
        case administrator
        case team(place: Int)
        case member(name: String)
        /// A certificate that the operator has signed with a CA of the directory.
        case other(SerialNumber, isOfPeer: Bool)
    }

    let directory: SetupDirectory

    private func write(_ text: String) { directory.surroundings.write(text) }
    private var machines: MachineFiles { MachineFiles(directory: directory) }

    func renewAll() async throws {
        let teams = directory.record.teams.filter(\.hasCertificate)
        let readings = try await readingsAsNewAdministrator()
        for team in teams { try directory.issue(to: team) }
        try machines.make(readings)
        write(
            "the new certificates are valid until \(newestEnd); the old ones work until they "
                + "expire\n")
        machines.writeSteps()
        if teams.isEmpty { return }
        write(
            "give these teams ca.crt and their new .env, .crt and .key: "
                + "\(teams.map(\.name).joined(separator: ", "))\n")
    }

    /// - Parameter name: of a holder, or the path of a certificate.
    func renew(_ name: String, isLost: Bool) async throws {
        switch (try holder(name), isLost) {
        case (.administrator, false):
            try directory.issueToAdministrator()
            try commitRenewal(of: "admin")
        case (.team(let place), false):
            try directory.issue(to: directory.record.teams[place])
            try commitRenewal(of: directory.record.teams[place].name)
        case (.member(let name), false):
            try machines.make(await directory.checkedReadings())
            write(
                "the new certificates end with the first one of a client, at \(newestEnd); the old "
                    + "ones work until they expire\n")
            machines.writeSteps(first: name)
        case (.other, false):
            throw ToolError("setup cannot renew \(name); to revoke it, add --lost")
        case (.administrator, true):
            directory.record.revokeCertificates(of: "root")
            try machines.make(await readingsAsNewAdministrator())
            write(
                "admin.crt and admin.key are new; the old ones are root until ALL machines have "
                    + "installed their new files\n")
            machines.writeSteps()
            write("then check etcdctl user list, and change the password of root if it has one\n")
        case (.team(let place), true):
            try await TeamTask(directory.record.teams[place].name, in: directory).replaceLostFiles()
        case (.member(let name), true): try await MemberTasks(directory).replaceLostKeys(of: name)
        case (.other(let serial, let isOfPeer), true):
            directory.record.revoked.add(serial, isOfPeer: isOfPeer)
            try machines.make(await directory.checkedReadings())
            write("\(name.printable) works until ALL machines have installed their new files\n")
            machines.writeSteps()
        }
    }

    /// The members may reject the old certificate.
    private func readingsAsNewAdministrator() async throws -> [String: MetricsReading] {
        try directory.issueToAdministrator()
        try directory.commit()
        return await directory.readings()
    }

    private var newestEnd: String {
        CivilDate(unixSeconds: directory.record.issued.last?.end ?? 0).text()
    }

    private func commitRenewal(of holder: String) throws {
        try directory.commit()
        write(
            "\(holder).crt and \(holder).key are new, and valid until \(newestEnd); the old ones "
                + "work until they expire. If they are lost, run this command with --lost\n")
    }

    private func holder(_ name: String) throws -> Holder {
        let record = directory.record
        let named =
            (name == "admin" ? [Holder.administrator] : [])
            + record.teams.indices.filter { record.teams[$0].name == name }.map(Holder.team)
            + record.members.filter { $0.place.name == name }.map { _ in .member(name: name) }
        if named.count > 1 {
            throw ToolError(
                "\(name) is both a member and a client; for the client, name "
                    + "\(directory.shown)/\(name).crt, and for the member, its file member.crt")
        }
        let found = try named.first ?? holder(ofFile: name)
        if case .team(let place) = found, !record.teams[place].hasCertificate {
            throw ToolError("\(name) has no certificate yet; run setup team")
        }
        return found
    }

    private func holder(ofFile path: String) throws -> Holder {
        let record = directory.record
        guard let certificate = try Certificate.inFile(path).first else {
            throw ToolError(
                "\"\(path)\" is not admin, a team, a member or the file of a certificate; see "
                    + "setup list")
        }
        let signer = [directory.authority, directory.peerAuthority].firstIndex {
            $0.certificate.hasSigned(certificate)
                && $0.certificate.publicKey != certificate.publicKey
        }
        guard let signer else {
            throw ToolError("\(path) is a CA, or was not signed by a CA of \(directory.shown)")
        }
        let user = record.issued.first {
            $0.serial == certificate.serial && !record.revoked.contains($0)
        }?.user
        if user == "root" { return .administrator }
        return record.teams.firstIndex { $0.user == user }.map(Holder.team)
            ?? record.members.first { $0.user == user }.map { .member(name: $0.place.name) }
            ?? .other(certificate.serial, isOfPeer: signer == 1)
    }
}
