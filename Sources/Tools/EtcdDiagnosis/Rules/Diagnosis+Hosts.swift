//  Rules about disks, clocks, certificates and releases.

import EtcdConfig
import EtcdProto
import EtcdTLS
import RuntimeCore

extension Diagnosis {
    /// Reports a slow disk: more than 1 % of the WAL fsyncs or database commits take over 0.5 s, or
    /// more than half of them take over 0.125 s. Also reports a member of etcd-swift whose own
    /// metric says that its WAL writes are slow or hang right now.
    static let slowDisk: Rule = { measured in
        let operations = [
            ("etcd_disk_wal_fsync_duration_seconds", "WAL fsyncs"),
            ("etcd_disk_backend_commit_duration_seconds", "database commits"),
        ]
        return measured.members.compactMap { member in
            guard let metrics = member.metrics else { return nil }
            var slow = operations.compactMap { name, operation -> String? in
                let times = metrics.recent(name, atLeast: 20)
                // The few fsyncs of a member's startup are too small a sample.
                guard times.count >= 20 else { return nil }
                for (bound, share) in [("0.512", 0.01), ("0.128", 0.5)] {
                    let above = times.above(bound)
                    if above >= 3, above > share * times.count {
                        return "\(Int(above)) of \(Int(times.count)) \(operation) took longer "
                            + "than \(bound) s (\(name))"
                    }
                }
                return nil
            }
            let current = "etcd_swift_slow_disk_seconds"
            if let seconds = metrics.latest[current], seconds > 0 {
                slow.append("WAL writes currently take \(seconds) s (\(current))")
            }
            if slow.isEmpty { return nil }
            return Finding(
                .warning, "slow-disk", "the disk of \(member.title) is slow",
                evidence: slow.joined(separator: "; "),
                step: "find what else uses the disk; see troubleshooting.md#slow-fdatasync",
                next: .host("iostat -x 1 3", member: member.title))
        }
    }

    /// Reports disks with little free space. It is a problem if the next WAL segment of 64 MB does
    /// not fit. The warning has the limits of the alert `EtcdDiskAlmostFull`: 256 MiB, and on the
    /// disk of the database also room for a second copy of it, which a snapshot or a repair needs.
    static let diskSpace: Rule = { measured in
        measured.members.compactMap { member in
            let size = Int(member.status?.dbSize ?? 0)
            let low = (member.metrics?.latest.availableBytes ?? [:]).filter { directory, free in
                member.hasFullDisk || free - (256 << 20) < (directory == "data" ? size : 0)
            }
            guard member.hasFullDisk || !low.isEmpty else { return nil }
            let evidence = low.sorted { $0.key < $1.key }.map { directory, free in
                "\(SizeText.text(free)) free for the \(directory == "wal" ? "WAL" : "database")"
            }.joined(separator: ", ")
            let step =
                "make room on the disk, but delete no file of the member; see space.md#full-disk"
            let least = low.values.min() ?? 0
            if member.hasFullDisk {
                return Finding(
                    .problem, "disk-full",
                    "the disk of \(member.title) is full: writes fail through it",
                    evidence: "etcd_swift_disk_full is 1; \(evidence)"
                        + (least < 256 << 20 ? "" : ", so inodes or a disk quota may be used up"),
                    step: step,
                    next: .host("df -h; df -i", member: member.title))
            }
            return Finding(
                least < 64_000_000 ? .problem : .warning, "disk-low",
                "the disk of \(member.title) "
                    + (least < 1 << 30
                        ? "is almost full" : "has no room for a second copy of the database"),
                evidence: "\(evidence) (etcd_swift_disk_available_bytes); the database has "
                    + SizeText.text(size),
                step: step, next: .host("df -h", member: member.title))
        }
    }

    /// Reports clocks that differ by a second or more, after allowing for the delays of the
    /// measurement.
    static let clocks: Rule = { measured in
        let known = measured.members.compactMap { member in member.clockLead.map { (member, $0) } }
        guard let ahead = known.max(by: { $0.1.lowerBound < $1.1.lowerBound }),
            let behind = known.min(by: { $0.1.upperBound < $1.1.upperBound })
        else { return [] }
        let difference = ahead.1.lowerBound - behind.1.upperBound
        guard difference >= 1 else { return [] }
        return [
            Finding(
                .warning, "clocks-differ",
                "the clock of \(ahead.0.title) is ahead of the clock of \(behind.0.title)",
                evidence: "by at least \(Int(difference)) s (Date headers)",
                next: .host("timedatectl", member: ahead.0.title),
                .host("timedatectl", member: behind.0.title))
        ]
    }

    /// Reports certificates that are in the last fifth of their lifetime and expire within 30 days.
    /// The first condition keeps short-lived ones from being reported before their renewal is due.
    static let certificates: Rule = { measured in
        let day = 86_400
        let due = measured.certificates.filter { found in
            let certificate = found.summary
            let left = certificate.notAfter - measured.now
            return left < 30 * day && left < (certificate.notAfter - certificate.notBefore) / 5
        }
        return Dictionary(grouping: due, by: \.summary).sorted {
            ($0.key.notAfter, $0.key.name) < ($1.key.notAfter, $1.key.name)
        }.map { certificate, found in
            let left = certificate.notAfter - measured.now
            let end = CivilDate(unixSeconds: certificate.notAfter).text()
            let place = found[0].place
            let source =
                place.firstRange(of: "://").map {
                    "openssl s_client -connect \(place[$0.upperBound...]) </dev/null | openssl x509"
                } ?? "openssl x509 -in \(place)"
            return Finding(
                left < 7 * day ? .problem : .warning, "certificate",
                "the certificate \"\(certificate.name)\" \(expiry(in: left))",
                evidence: "valid until \(end), found at "
                    + found.map(\.place).joined(separator: ", "),
                step: "renew it; see tls.md#rotate-certificates",
                next: .shell("\(source) -noout -issuer -dates"))
        }
    }

    /// Reports the certificates of clients that expire within 30 days. The cluster itself works
    /// without them, so these are warnings.
    static let clientCertificates: Rule = { measured in
        let own = measured.certificates.map(\.summary.serial.description)
        var due: [String: (end: Int, member: String)] = [:]
        for member in measured.members {
            for (serial, end) in member.metrics?.latest.clientCertificates ?? [:]
            where end - measured.now < 30 * 86_400 && !own.contains(serial) {
                due[serial] = (end, member.title)
            }
        }
        return due.sorted { ($0.value.end, $0.key) < ($1.value.end, $1.key) }.map { serial, use in
            Finding(
                .warning, "client-certificate",
                "the certificate of a client \(expiry(in: use.end - measured.now))",
                evidence: "the serial number \(serial) is valid until "
                    + "\(CivilDate(unixSeconds: use.end).text()), and was used on \(use.member)",
                step: "give the client a new one; the log and setup list name it; see "
                    + "tls.md#rotate-certificates",
                next: .log(matching: "'TLS certificate'", member: use.member))
        }
    }

    private static func expiry(in seconds: Int) -> String {
        if seconds < 0 { return "has expired" }
        let days = seconds / 86_400
        return days == 0 ? "expires within a day" : "expires in \(counted(days, "day"))"
    }

    static let peerPort: Rule = { measured in
        if measured.peerPortAccess.isEmpty { return [] }
        let check = "config check --config-file /etc/etcd-swift/etcd-swift.conf"
        return [
            Finding(
                .warning, "peer-port",
                "clients can use the peer port: they can act as members and disable authentication",
                evidence: measured.peerPortAccess.joined(separator: "; "), next: .program(check))
        ]
    }

    static let versions: Rule = { measured in
        let members = measured.responding
        // The release of etcd-swift is known only of members whose metrics could be read.
        let own = members.compactMap { $0.metrics.map { $0.latest.ownVersion ?? "" } }
        guard Set(members.map { $0.status?.version }).count > 1 || Set(own).count > 1 else {
            return []
        }
        let releases = members.map { member in
            "\(member.title) \(member.status?.version ?? "")"
                + (member.metrics?.latest.ownVersion.map { " (etcd-swift \($0))" } ?? "")
        }
        return [
            Finding(
                .warning, "versions-differ", "members run different releases",
                evidence: releases.joined(separator: ", "),
                next: .client("endpoint status --cluster"))
        ]
    }

    static let heldVersion: Rule = { measured in
        let reported = measured.responding.compactMap { member -> SemanticVersion? in
            guard let metrics = member.metrics?.latest, metrics.ownVersion != nil else {
                return nil
            }
            return metrics.clusterVersion.flatMap { SemanticVersion($0 + ".0") }
        }
        let newest = ProgramVersion.etcd.line
        // 3.0 is the version of a new cluster whose members have not all started.
        guard let version = measured.directoryVersion ?? reported.max(), version.minor > 0,
            version < newest, downgrade(measured).isEmpty
        else { return [] }
        return [
            Finding(
                .note, "version-held",
                "the cluster version is held at \(version.majorMinor), so a rollback to etcd "
                    + "\(version.majorMinor) is possible",
                evidence: "the cluster version is \(version); to raise it, restart every member "
                    + "with ETCD_EMULATED_VERSION=\(newest.majorMinor), after which older releases "
                    + "of etcd reject the data",
                next: .client("endpoint status --cluster"))
        ]
    }

    static let downgrade: Rule = { measured in
        guard
            let status = measured.responding.compactMap(\.status).first(where: {
                $0.downgradeInfo?.enabled == true
            })
        else { return [] }
        return [
            Finding(
                .warning, "downgrade",
                "a downgrade to \(status.downgradeInfo?.targetVersion ?? "") is in progress",
                evidence: "Status reports it; members run "
                    + Set(measured.responding.map { $0.status?.version ?? "" }).sorted()
                    .joined(separator: ", ") + ", and no member can be added",
                next: .client("endpoint status --cluster --write-out=json"))
        ]
    }
}
