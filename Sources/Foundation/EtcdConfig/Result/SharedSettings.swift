//  The settings in which the members of a cluster should agree.

import RuntimeCore

extension ServerConfig {
    /// The metric with which a member reports `sharedSettings`, in the labels `name` and `value`.
    package static let settingMetric: String = "etcd_swift_setting"
    /// The value of `require-auth` in that metric, if it applies without being set.
    package static let impliedValue: String = "implied"

    /// The backups, the quota, the compaction and the protection, by the names of their settings.
    ///
    /// Equal effects have equal values. Anybody may read them, so they have no path, URL or key.
    package var sharedSettings: [String: String] {
        func digest(_ text: String) -> String {
            "hash " + String(CRC32C.checksum(Bytes(text)), radix: 16, width: 8)
        }
        func time(_ nanoseconds: some BinaryInteger) -> String {
            SettingValue.durationText(Int64(clamping: nanoseconds))
        }
        func presence(_ isSet: Bool) -> String { isSet ? "set" : "none" }
        let (mode, retention): (String, String) =
            switch compaction {
            case .off: ("none", "none")
            case .revisions(let count): ("revision", String(count))
            case .periodic(let milliseconds): ("periodic", "\(milliseconds / 1_000) s")
            case .quota(let milliseconds): ("quota", "\(milliseconds / 1_000) s")
            }
        let rates = prefixRates.map { "\($0.prefix)=\($0.perSecond)" }.sorted()
        var shared: [String: String] = [
            "backup-url": "none", "auto-compaction-mode": mode,
            "auto-compaction-retention": retention,
            "quota-backend-bytes": String(quotaBackendBytes == 0 ? 2 << 30 : quotaBackendBytes),
            "require-auth": String(requiresAuth == true),
            "client-cert-auth": String(clientTLS.clientCertAuth),
            "peer-client-cert-auth": String(
                peerTLS.clientCertAuth || !peerTLS.trustedCAFile.isEmpty),
            "client-crl-file": presence(!clientTLS.crlFile.isEmpty),
            "peer-crl-file": presence(!peerTLS.crlFile.isEmpty),
            "tls-min-version": clientTLS.minimumVersion.rawValue,
            "audit-log": presence(audit != nil), "rate-limit-per-user": String(userRate),
            "rate-limit-per-prefix": rates.isEmpty ? "none" : digest(rates.joined(separator: ",")),
        ]
        guard let backup else { return shared }
        shared["backup-url"] =
            switch backup.location {
            // Each machine may mount it at another path.
            case .directory: "a directory"
            case .bucket: digest(backup.location.description)
            }
        shared["backup-interval"] = time(backup.intervalNanoseconds)
        shared["backup-archive-interval"] = time(backup.archiveNanoseconds ?? 0)
        shared["backup-retention"] =
            switch backup.retention {
            case .all: "0"
            case .newest(let count): String(count)
            case .age(let nanoseconds): time(nanoseconds)
            }
        return shared
    }
}
