//  What the running members tell about a directory.

import EtcdClient
import EtcdConfig
import EtcdDiagnosis
import EtcdNet
import EtcdTLS
import EtcdToolSupport
import RuntimeCore

extension SetupDirectory {
    /// The settings of `admin.env`.
    var clientSettings: ClientSettings {
        var settings = ClientSettings(endpoints: record.endpoints)
        settings.tls.trustedCAFile = "\(path)/ca.crt"
        settings.tls.clientCertificateFile = "\(path)/admin.crt"
        settings.tls.clientKeyFile = "\(path)/admin.key"
        return settings
    }

    /// Returns the responses of the members, by their names.
    private func ask<Response: Sendable>(
        _ question: @escaping @Sendable (any ClusterConnection, _ url: String) async -> Response?
    ) async -> [String: Response] {
        guard let connection = try? surroundings.connect(clientSettings) else { return [:] }
        defer { connection.close() }
        let places = record.members.map(\.place)
        let responses = await concurrently(places) { await question(connection, $0.clientURL) }
        return Dictionary(zip(places.map(\.name), responses)) { $1 }.compactMapValues(\.self)
    }

    func presentedCertificates() async -> [String: CertificateSummary] {
        await ask { await $0.certificate(at: $1) }
    }

    func readings() async -> [String: MetricsReading] {
        await ask { await $0.page("/metrics", at: $1).map { MetricsReading($0.text) } }
    }

    /// Returns `readings` for new files. Throws if members run, but keep their revocations from us.
    func checkedReadings() async throws -> [String: MetricsReading] {
        let readings = await readings()
        guard readings.isEmpty, await !presentedCertificates().isEmpty else { return readings }
        throw ToolError(
            "the members run, but TLS with \(shown)/admin.crt fails. If their certificates or that "
                + "one have expired, run setup renew, and install the files; if it was revoked, "
                + "run setup renew \(shown.shellWord) admin --lost")
    }

    /// Throws if a member has a certificate that another copy of the directory has issued. Files
    /// from this one would undo its settings, and it could not revoke what that one has issued.
    ///
    /// - Parameter adopts: whether to record those certificates and their users instead.
    func checkCopy(adopts: Bool) async throws {
        let presented = await presentedCertificates()
        for (position, member) in record.members.enumerated() {
            let name = member.place.name
            guard let found = presented[name], found.notAfter >= now,
                found.serial.bytes.starts(with: authority.serialPrefix),
                !record.issued.contains(where: { $0.serial == found.serial })
            else { continue }
            guard adopts else {
                throw ToolError(
                    "\(name) has a certificate that \(shown) does not know; it is an old copy, so "
                        + "use the newest one. If that is lost, see "
                        + "cluster.md#if-you-have-lost-the-directory")
            }
            if found.name != member.user, !record.retiredUsers.contains(found.name),
                found.name.hasPrefix(SetupUser.memberPrefix + name + "~")
            {
                record.retire(member.user)
                record.members[position].user = found.name
            }
            record.issued.append(
                SetupRecord.Issued(
                    kind: .member, holder: name, user: found.name, serial: found.serial,
                    end: found.notAfter))
        }
    }
}
