//  Whether a release of the Helm chart can get another StatefulSet without losing its quorum or
//  its data.

/// Why a change cannot be made now.
struct Objection: Error, Equatable {
    enum Kind {
        case final
        /// It may end by itself. If it does not, the change is refused.
        case temporary
        /// It may end by itself. If it does not, it no longer counts.
        case precaution
    }

    let kind: Kind
    /// A sentence for the operator, with the next step.
    let reason: String

    init(_ kind: Kind, _ reason: String) {
        self.kind = kind
        self.reason = reason
    }
}

/// The objects of a release, and the StatefulSet that is to be applied. Has no clock and no I/O.
///
/// A cluster without a ready pod has no quorum to lose, and the change may be its remedy. So only
/// what would lead away from its data is refused then.
struct ReleaseChange: Sendable {
    private static let override = "If this is intended, repeat the command with --no-hooks"

    var target: MemberSet
    /// Whether `target` has a generated certificate that does not exist yet.
    var needsCertificate = false
    /// Those of the release under any name, except for other clusters of a parent chart.
    var sets: [MemberSet] = []
    var pods: [Pod] = []
    /// Those that `target` would use.
    var claims: [Claim] = []
    /// The pods whose restore has succeeded.
    var restored: Set<String> = []

    var current: MemberSet? { sets.first { $0.name == target.name } }
    var ready: [Pod] { pods.filter(\.isReady) }

    /// The number of members so far. Pods outlive a StatefulSet that is deleted to change its
    /// claims.
    var size: Int {
        max(current?.size ?? 0, pods.filter { !$0.isTerminating }.map { $0.number + 1 }.max() ?? 0)
    }

    /// The numbers of the pods that go.
    var leaving: Range<Int> { target.size..<max(size, target.size) }

    /// How many of the members that stay can be down without a loss of the quorum.
    var spare: Int { (min(size, target.size) - 1) / 2 }

    /// The ready pods that stay, and that the change restarts.
    var restarting: [Pod] {
        ready.filter { $0.number < target.size && $0.settings.checksum != target.template.checksum }
    }

    /// The ready pods with which one that has another peer certificate would have to work.
    var podsWithOtherCertificate: [Pod] {
        let secrets = ready.map(\.settings.peerSecret)
        return target.size == 1 || secrets.contains(target.template.peerSecret) ? [] : ready
    }

    /// The pods that stay, but whose members have been removed, as by a change that then failed.
    /// They join again when they are deleted.
    var removedPods: [Pod] { pods.filter { $0.isRemoved && $0.number < target.size } }

    /// Throws if the new pods would not continue the same cluster.
    func checkIdentity() throws(Objection) {
        if let other = (sets.map(\.name) + pods.map(\.owner)).first(where: { $0 != target.name }) {
            throw Objection(
                .final,
                "the members are named after \(other). As \(target.name) they would get new "
                    + "volumes and form an empty cluster. Set fullnameOverride=\(other)")
        }
        if let claims = current?.claims, claims != target.claims {
            throw Objection(
                .final,
                "Kubernetes does not let the values of persistence change. For a larger size, see "
                    + "\"Grow the volumes\" in the manual")
        }
        try checkRestore()
        try checkPlaces()
    }

    /// Throws if the quorum would be lost on the way.
    func checkQuorum() throws(Objection) {
        if !leaving.isEmpty, ready.isEmpty {
            throw Objection(
                .temporary,
                "going from \(size) to \(target.size) members needs a cluster that can remove "
                    + "them, but no pod is ready. Keep replicaCount=\(size) until it serves again. "
                    + "If it has never formed, repeat the command with --no-hooks")
        }
        try checkRestarts()
    }

    private func checkRestore() throws(Objection) {
        if target.restore != nil {
            let isRepeated = current?.restore == target.restore && size == target.size
            guard !isRepeated, current != nil || !pods.isEmpty || !claims.isEmpty else { return }
            throw Objection(
                .final,
                "restore.from would stop all members of \(target.name), which has pods or volumes "
                    + "already. Restore into a release with another name. For a rollback, choose "
                    + "a revision from after the restore")
        }
        guard let current, current.restore != nil else { return }
        if let pod = (0..<current.size).map(current.pod).first(where: { !restored.contains($0) }) {
            throw Objection(
                .final,
                "the job \(pod)-restore has not succeeded, and on empty volumes the members would "
                    + "form an empty cluster. Wait for it, or read its log")
        }
        if target.size < current.size {
            throw Objection(
                .final,
                "the backup was restored for \(current.size) members. Start them first, with "
                    + "replicaCount=\(current.size)")
        }
    }

    /// Rejects other addresses and directories than those with which the members work.
    private func checkPlaces() throws(Objection) {
        func check(_ name: String, against known: [PodSettings], _ advice: String) throws(Objection)
        {
            let values = known.map { $0.value(name, in: "POD") }
            let wanted = target.template.value(name, in: "POD")
            guard let present = values.first, !values.contains(wanted) else { return }
            throw Objection(
                .final, "\(name) cannot change from \"\(present)\" to \"\(wanted)\": \(advice)")
        }
        // A restore has written the addresses and directories of its own StatefulSet.
        let working = ready.map(\.settings) + sets.filter { $0.restore != nil }.map(\.template)
        for name in ["ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_LISTEN_PEER_URLS"] {
            try check(
                name, against: working,
                "the members would lose each other. Keep clusterDomain and the use of TLS; a "
                    + "release with http needs tls.peerAuto=false and no tls.peerSecret. To change "
                    + "them, restore a backup into a new release")
        }
        let elsewhere = "the members would not find their data. \(Self.override)"
        for name in ["ETCD_WAL_DIR", "ETCD_CONFIG_FILE"] {
            try check(name, against: working, elsewhere)
        }
        try check("ETCD_DATA_DIR", against: pods.map(\.settings) + sets.map(\.template), elsewhere)
        if let present = working.first?.dataMounts,
            !working.map(\.dataMounts).contains(target.template.dataMounts)
        {
            throw Objection(
                .final,
                "the mounts at the data directory cannot change from \(present) to "
                    + "\(target.template.dataMounts): \(elsewhere)")
        }
        if target.size > size {
            // The old pods restart only when the new ones are ready.
            let first =
                "new members could not join. Change auth and tls first, and then replicaCount"
            try check("ETCD_ADVERTISE_CLIENT_URLS", against: working, first)
            try check("ETCD_JOIN_USER", against: working, first)
        }
        if needsCertificate, sets.isEmpty, let claim = claims.first(where: \.isForeign) {
            throw Objection(
                .final,
                "the claim \(claim.name) is from another chart, and has the peer URLs of that "
                    + "one. If they begin with http, set tls.peerAuto=false; with https, set "
                    + "tls.peerSecret")
        }
    }

    /// Kubernetes restarts the pods from the highest number down. It waits for each, but does not
    /// look at those with lower numbers.
    private func checkRestarts() throws(Objection) {
        guard let first = restarting.map(\.number).max() else { return }
        guard spare > 0 else {
            let updated = pods.filter { $0.settings.checksum == target.template.checksum }
            if !leaving.isEmpty, let stuck = updated.first, !updated.contains(where: \.isReady) {
                throw Objection(
                    .temporary,
                    "\(stuck.name) does not become ready with the settings that "
                        + "\(target.pod(first)) would get next. Correct them, or roll back, before "
                        + "you lower replicaCount")
            }
            let settings = restarting.map(\.settings) + [target.template]
            if !settings.contains(where: \.isEphemeral) { return }
            throw Objection(
                .final,
                "this change restarts the pods, and without persistence fewer than three members "
                    + "do not survive that. \(Self.override)")
        }
        let down = (0..<first).filter { !ready.map(\.number).contains($0) }
        if down.count >= spare {
            throw Objection(
                .temporary,
                "this change restarts \(target.pod(first)), which the quorum needs as long as "
                    + down.map(target.pod).joined(separator: " or ")
                    + " is not ready. Repair that first. If the change is the repair, repeat the "
                    + "command with --no-hooks; writes then fail during the restarts")
        }
        // An update that is under way stops the next pod at any moment, unless it is stuck.
        if let checksum = current?.template.checksum, checksum != target.template.checksum,
            ready.count == size,
            let next = ready.filter({ $0.settings.checksum != checksum }).map(\.number).max()
        {
            throw Objection(
                .precaution, "the previous update has yet to restart \(target.pod(next))")
        }
    }
}
