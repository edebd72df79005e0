//  Which certificates of clients count as being in use.

import EtcdTLS
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdProcessSupport

private let day = 86_400

private func certificate(_ name: String, end: Int, days: Int = 365) -> CertificateSummary {
    CertificateSummary(name: name, notBefore: (end - days) * day, notAfter: end * day)
}

extension ClientCertificates {
    fileprivate mutating func visit(_ certificate: CertificateSummary, now: Int = 0) {
        _ = open(certificate, now: now)
        close(certificate, now: now)
    }
}

@Suite("Certificates of clients", .oneAtATime)
struct ClientCertificatesTests {
    private let old = certificate("pay", end: 20)
    private let new = certificate("pay", end: 385)

    @Test("a certificate counts while it is connected, and for a week afterwards")
    func duration() {
        var table = ClientCertificates()
        _ = table.open(old, now: -300 * day)
        #expect(table.inUse(now: 0) == [old])
        table.close(old, now: 0)
        #expect(table.inUse(now: 7 * day) == [old])
        #expect(table.inUse(now: 9 * day).isEmpty)
    }

    @Test("a newer certificate ends the use, unless somebody goes on with the old one")
    func successor() {
        var table = ClientCertificates()
        table.visit(old)
        table.visit(certificate("web", end: 400))
        #expect(table.inUse(now: 1).first == old)
        table.visit(new)
        #expect(table.inUse(now: 1).first == new)
        table.visit(old)
        table.visit(new)
        #expect(table.inUse(now: day).first == old)
        #expect(table.inUse(now: 2 * day).first == new)
    }

    @Test("certificates that programs renew cause no lasting warning")
    func shortLived() {
        var table = ClientCertificates()
        _ = table.open(certificate("hourly", end: 1, days: 1), now: 0)
        _ = table.open(certificate("etcd-member~a", end: 1), now: 0)
        #expect(table.inUse(now: 0).isEmpty)
        _ = table.open(certificate("pay", end: 14, days: 14), now: 9 * day)
        #expect(table.inUse(now: 9 * day).isEmpty)
        _ = table.open(certificate("pay", end: 14, days: 14), now: 12 * day)
        #expect(table.inUse(now: 12 * day).count == 1 && table.inUse(now: 21 * day).isEmpty)
    }

    @Test("a full table keeps the certificates that expire first")
    func bound() {
        var random = RandomSource(seed: 3)
        let all = (0..<1_300).map { certificate("user \($0)", end: $0) }
        var table = ClientCertificates()
        for each in all.shuffled(using: &random) { table.visit(each) }
        #expect(table.inUse(now: 0) == Array(all.prefix(ClientCertificates.entriesMax)))
    }
}
