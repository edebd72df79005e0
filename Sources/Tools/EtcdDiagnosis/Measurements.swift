//  What was measured in a cluster or in a data directory: the input of all rules.

import EtcdDataDirectory
import EtcdProto
import EtcdTLS
import RuntimeCore

struct Measurements: Sendable {
    struct Member: Sendable {
        let id: UInt64
        var name = ""
        var isLearner = false
        /// Empty if it has never started.
        var clientURLs: [String] = []
        var peerURLs: [String] = []
        /// The endpoint that responded.
        var endpoint = ""
        /// `nil` if it did not respond.
        var status: StatusResponse?
        /// Whether the status is made from the metrics, because the call needs a login.
        var isSeenWithoutLogin = false
        /// Why it serves no clients, if it or a peer has told that.
        var wait: MemberWait?
        /// Why there is no status.
        var failure = ""
        /// Whether it was not contacted, because none of its client URLs has TLS.
        var isSkipped = false
        /// Why `/health` reports an error; empty if the member is healthy.
        var healthError = ""
        /// Whether `/health` responded.
        var hasHealthPage = false
        var metrics: MemberMetrics?
        /// By how many seconds its clock is ahead of that of this host, with the uncertainty of the
        /// measurement.
        var clockLead: ClosedRange<Double>?
        /// The hash over its keys, at the same revision for all members.
        var hash: HashKVResponse?

        /// The name, or the id of a member that has none yet.
        var title: String { name.isEmpty ? String(id, radix: 16) : name }
        var hasStarted: Bool { !name.isEmpty || !clientURLs.isEmpty }
        /// The release of its program.
        var release: String { metrics?.latest.ownVersion ?? status?.version ?? "" }
    }

    /// A certificate, and where it was found.
    struct Certificate: Sendable {
        let place: String
        let summary: CertificateSummary

        /// Reads PEM files. Skips empty paths, files that cannot be read, and bundles of public
        /// authorities, some of which have always expired.
        static func inFiles(_ paths: [String]) -> [Certificate] {
            Set(paths).sorted().filter { !$0.isEmpty }.flatMap { path in
                let found = (try? CertificateSummary.read(path)) ?? []
                return found.count > 10
                    ? [] : found.map { Certificate(place: path, summary: $0) }
            }
        }
    }

    /// Leases, and the keys of some of them.
    struct Leases: Sendable {
        var count = 0
        var sampled = 0
        /// The sampled leases that have no key.
        var unused: [Int64] = []
    }

    /// Something that could not be measured.
    struct Gap: Sendable {
        let subject: String
        let reason: String
        let next: Finding.Command
        /// Whether the cluster cannot be called healthy without it.
        var isEssential = false
    }

    /// Seconds since 1970.
    var now = 0
    /// All members of the cluster; empty if no member responded, and for a data directory.
    var members: [Member] = []
    /// False if `members` has only the endpoints that responded, because the list needs a login.
    var hasAllMembers = true
    /// The processes that wait and are not among `members`, by their endpoints or ids.
    var waiting: [(title: String, wait: MemberWait)] = []
    /// Why the endpoints of the command line did not respond, if no list of members is known.
    var unreachable: [(endpoint: String, reason: String)] = []
    /// The cluster ids of the endpoints of the command line that responded.
    var endpointClusters: [(endpoint: String, cluster: UInt64)] = []
    var alarms: [AlarmMember] = []
    var leases = Leases()
    var certificates: [Certificate] = []
    /// How clients can use peer ports, and so bypass their restrictions.
    var peerPortAccess: [String] = []
    /// The largest groups of keys, if space runs low.
    var prefixes: [PrefixSize] = []
    /// The data directory; empty for a cluster.
    var directory = ""
    var directorySpace: Space?
    /// The cluster version in the data directory, if this program has run in it.
    var directoryVersion: SemanticVersion?
    /// What `check` reports about the data directory.
    var damages: [String] = []
    /// What the member and its peers hold, if it has found that they conflict.
    var conflict: String?
    /// The repair of these errors that loses the least data.
    var remedy: String?
    /// The directory of the log, if it is not in the data directory.
    var logDirectory: String?
    /// The size of databases that were not compared, because they are large; otherwise 0.
    var uncomparedBytes: Int64 = 0
    var gaps: [Gap] = []

    /// Members that responded.
    var responding: [Member] { members.filter { $0.status != nil } }

    /// The space of the member that is closest to its quota.
    var space: Space? {
        directorySpace ?? members.compactMap(Space.init).max { $0.share < $1.share }
    }

    func title(of member: UInt64) -> String {
        members.first { $0.id == member }?.title ?? String(member, radix: 16)
    }
}

/// The space of a database, and what compaction could free.
struct Space: Sendable {
    /// Bytes that count against the quota: the pages in use, or with etcd the whole file.
    var used: Int64
    var inUse: Int64
    var quota: Int64
    var revision: Int64
    /// Revisions since the last compaction.
    var history: Int64
    var keys: Int64
    /// Whether the file shrinks by itself.
    var shrinks: Bool

    /// The share of the quota above which the use of space is examined. It lies above one
    /// half, where automatic compaction in the mode `quota` begins.
    static let watchedShare = 0.55

    var share: Double { quota > 0 ? Double(used) / Double(quota) : 0 }

    /// Whether most records are old versions of keys.
    var isMostlyHistory: Bool { history >= max(100, 10 * keys) }

    var text: String {
        "\(SizeText.text(Int(used))) of \(SizeText.text(Int(quota))) (\(Int(share * 100)) %)"
    }
}

extension Space {
    /// `nil` if the member did not respond, or has no quota.
    init?(_ member: Measurements.Member) {
        guard let status = member.status else { return nil }
        let metrics = member.metrics
        // Status contains the quota from 3.6 on.
        let quota =
            status.dbSizeQuota != 0
            ? status.dbSizeQuota : Int64(metrics?.value("etcd_server_quota_backend_bytes") ?? 0)
        guard quota > 0 else { return nil }
        let revision = status.header?.revision ?? 0
        let compacted = metrics?.value("etcd_debugging_mvcc_compact_revision") ?? Double(revision)
        let shrinks = metrics?.latest.ownVersion != nil
        self.init(
            used: shrinks ? status.dbSizeInUse : status.dbSize, inUse: status.dbSizeInUse,
            quota: quota, revision: revision, history: revision - Int64(max(0, compacted)),
            keys: Int64(metrics?.value("etcd_debugging_mvcc_keys_total") ?? 0), shrinks: shrinks)
    }
}
