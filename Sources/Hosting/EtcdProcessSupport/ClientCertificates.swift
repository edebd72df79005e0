//  The certificates that clients use, so that the member can warn before one of them expires.

import EtcdConfig
import EtcdTLS

/// A certificate is in use while it has a connection, and for eight days after that, because a job
/// may run only now and then. Its use ends sooner if its holder has moved to a newer certificate.
///
/// All times are in seconds since 1970.
struct ClientCertificates {
    static let entriesMax: Int = 1_000
    private static let day: Int = 86_400
    private static let memory: Int = 8 * day
    /// How long a certificate counts if it was used beside a newer one, as by a forgotten machine.
    private static let overlap: Int = day + 3_600
    /// Programs renew certificates up to this lifetime, but keep their connections. So only a new
    /// connection in the last fifth of the lifetime counts.
    private static let renewedLifetimeMax: Int = 100 * day

    private struct Use {
        var connections: Int = 0
        var last: Int = 0
        /// Whether it has made a connection although a newer one was known.
        var isBesideSuccessor: Bool = false
    }

    /// Whether every connection with a certificate for more than a week counts, because people
    /// renew them.
    private let countsShortLived: Bool
    /// By the name of the holder.
    private var uses: [String: [CertificateSummary: Use]] = [:]
    /// The latest end among the certificates of each holder in `uses`.
    private var newestEnds: [String: Int] = [:]
    private var firstEnd: Int = .max
    private var count: Int = 0
    /// While the table is full, a certificate must expire before this time to get a place.
    private var latestEnd: Int = .max

    init(countsShortLived: Bool = false) { self.countsShortLived = countsShortLived }

    /// Notes a new connection. Returns whether its certificate is the first to expire.
    mutating func open(_ certificate: CertificateSummary, now: Int) -> Bool {
        let shortest = countsShortLived ? 7 * Self.day : Self.renewedLifetimeMax
        // Each member watches its own certificates.
        guard
            certificate.lifetime > shortest
                || certificate.notAfter - now < certificate.lifetime / 5,
            !certificate.name.hasPrefix(SetupUser.memberPrefix)
        else { return false }
        let name = certificate.name
        let newestEnd = max(newestEnds[name] ?? .min, certificate.notAfter)
        if uses[name] != nil { newestEnds[name] = newestEnd }
        if uses[name]?[certificate] == nil {
            guard makeRoom(for: certificate) else { return false }
            newestEnds[name] = newestEnd
            count += 1
        }
        var use = uses[name]?[certificate] ?? Use()
        use.isBesideSuccessor = certificate.notAfter < newestEnd
        use.connections += 1
        use.last = now
        uses[name, default: [:]][certificate] = use
        defer { firstEnd = min(firstEnd, certificate.notAfter) }
        return certificate.notAfter < firstEnd
    }

    mutating func close(_ certificate: CertificateSummary, now: Int) {
        guard var use = uses[certificate.name]?[certificate], use.connections > 0 else { return }
        use.connections -= 1
        if certificate.lifetime > Self.renewedLifetimeMax { use.last = now }
        uses[certificate.name]?[certificate] = use
    }

    /// Forgets the certificates that are not in use any more, and returns the others, the first to
    /// expire first.
    mutating func inUse(now: Int) -> [CertificateSummary] {
        uses = uses.mapValues { group in
            group.filter { certificate, use in
                if use.connections > 0, certificate.lifetime > Self.renewedLifetimeMax {
                    return true
                }
                guard certificate.notAfter < newestEnds[certificate.name] ?? .min else {
                    return now - use.last < Self.memory
                }
                return use.isBesideSuccessor && now - use.last < Self.overlap
            }
        }.filter { !$0.value.isEmpty }
        let all = uses.values.flatMap(\.keys)
        newestEnds = newestEnds.filter { uses[$0.key] != nil }
        firstEnd = all.map(\.notAfter).min() ?? .max
        count = all.count
        return all.sorted { ($0.notAfter, $0.serial) < ($1.notAfter, $1.serial) }
    }

    private mutating func makeRoom(for certificate: CertificateSummary) -> Bool {
        guard count >= Self.entriesMax else {
            latestEnd = .max
            return true
        }
        guard certificate.notAfter < latestEnd,
            let latest = uses.values.flatMap(\.keys).max(by: { $0.notAfter < $1.notAfter })
        else { return false }
        latestEnd = latest.notAfter
        guard certificate.notAfter < latestEnd else { return false }
        uses[latest.name]?[latest] = nil
        if uses[latest.name]?.isEmpty == true {
            uses[latest.name] = nil
            newestEnds[latest.name] = nil
        }
        count -= 1
        return true
    }
}

extension CertificateSummary {
    fileprivate var lifetime: Int { notAfter - notBefore }
}
