//  The file that `setup` makes for a machine: a tar archive with its certificates and settings.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport
import RuntimeCore
import X509

struct MemberFile {
    static let settingsName: String = "etcd-swift.conf"
    static let tlsNames: [String] = [
        "ca.crt", "peer-ca.crt", "member.key", "member.crt", "peer.key", "peer.crt", "client.crl",
        "peer.crl",
    ]

    /// What the files of all machines have in common. `install` keeps it, to compare the next one.
    struct Edition {
        static let fileName: String = "setup.conf"
        private static let generationKey: String = "SETUP_GENERATION"

        var generation: Int = 0
        var settings: ClusterSettings = ClusterSettings()

        func bytes() throws -> [UInt8] {
            try settings.bytes(
                after: "# A record of setup install. No member reads it.\n"
                    + "\(Self.generationKey)=\(generation)\n")
        }
    }

    let settings: MemberConfiguration
    let edition: Edition
    let authority: Certificate
    let peerAuthority: Certificate
    let member: KeyPair
    let peer: KeyPair
    /// The revocation lists of both CAs. Unlike the deletion of a user, they outlast a restore.
    let revoked: (clients: [UInt8], peers: [UInt8])

    /// The TLS files, by the names in `tlsNames`.
    func tlsFiles() throws -> [String: [UInt8]] {
        [
            "ca.crt": try authority.pem(), "peer-ca.crt": try peerAuthority.pem(),
            "member.key": try member.keyPEM(), "member.crt": try member.certificate.pem(),
            "peer.key": try peer.keyPEM(), "peer.crt": try peer.certificate.pem(),
            "client.crl": revoked.clients, "peer.crl": revoked.peers,
        ]
    }

    func bytes() throws -> [UInt8] {
        var document = try KeyValueDocument()
        for setting in settings.assignments(in: .packaged) {
            try document.set(setting.key, to: setting.value)
        }
        var files = [Self.settingsName: document.bytes, Edition.fileName: try edition.bytes()]
        for (name, content) in try tlsFiles() { files["tls/\(name)"] = content }
        return TarFile.bytes(of: files, time: member.certificate.start)
    }
}

extension MemberFile.Edition {
    /// - Parameter path: of the file, for errors.
    init(_ bytes: [UInt8], path: String) throws(ToolError) {
        var document: KeyValueDocument
        do {
            document = try KeyValueDocument(bytes)
            generation = document.values[Self.generationKey].flatMap { Int($0) } ?? 0
            try document.remove(Self.generationKey)
        } catch {
            throw ToolError("\(path): \(error)")
        }
        settings = try ClusterSettings(document.bytes, path: path)
    }
}

extension MemberFile {
    /// Reads an archive, and throws unless it has only what `setup` writes, and its parts belong
    /// together. No path and no setting of the archive is used as it is.
    init(_ bytes: [UInt8]) throws {
        let files = try TarFile.files(in: bytes)
        let expected = [Self.settingsName, Edition.fileName] + Self.tlsNames.map { "tls/\($0)" }
        if let other = files.keys.sorted().first(where: { !expected.contains($0) }) {
            throw ToolError("it has the unexpected entry \"\(other)\"")
        }
        func file(_ name: String) throws(ToolError) -> [UInt8] {
            guard let content = files[name] else { throw ToolError("it lacks \(name)") }
            return content
        }
        func pair(_ name: String) throws(ToolError) -> KeyPair {
            try KeyPair(certificate: file("\(name).crt"), key: file("\(name).key"), name: name)
        }
        settings = try MemberConfiguration(KeyValueDocument(file(Self.settingsName)).values)
        edition = try Edition(files[Edition.fileName] ?? [], path: Edition.fileName)
        authority = try Certificate.all(in: file("tls/ca.crt"), name: "tls/ca.crt")[0]
        peerAuthority = try Certificate.all(in: file("tls/peer-ca.crt"), name: "tls/peer-ca.crt")[0]
        member = try pair("tls/member")
        peer = try pair("tls/peer")
        revoked = (try file("tls/client.crl"), try file("tls/peer.crl"))
        guard authority.hasSigned(revocationList: revoked.clients),
            peerAuthority.hasSigned(revocationList: revoked.peers)
        else { throw ToolError("its revocation lists are not from its CAs") }
        let own = settings.own
        let user = member.certificate.commonName.split(separator: "~").prefix(2)
        let areSigned = [(member, authority), (peer, peerAuthority)].allSatisfy { pair, signer in
            signer.hasSigned(pair.certificate) && signer.hasSigned(signer)
                && pair.certificate.isValid(for: own.address)
        }
        guard areSigned, authority.publicKey != peerAuthority.publicKey,
            user.joined(separator: "~") == SetupUser.memberPrefix + own.name,
            peer.certificate.commonName == own.name
        else {
            throw ToolError("its certificates are not those of \(own.name) at \(own.address)")
        }
    }

    /// Throws unless all certificates are valid at this time.
    func checkDates(now: Int) throws(ToolError) {
        func text(_ time: Int) -> String { CivilDate(unixSeconds: time).text() }
        let clock = "the clock of this machine shows \(text(now))"
        for certificate in [member.certificate, peer.certificate, authority, peerAuthority] {
            if now < certificate.start {
                throw ToolError(
                    "the certificates are valid from \(text(certificate.start)), but \(clock); "
                        + "correct the wrong clock")
            }
            if now > certificate.end {
                throw ToolError(
                    "the certificates have expired at \(text(certificate.end)), and \(clock); if "
                        + "that is right, make new ones with setup renew")
            }
        }
    }
}
