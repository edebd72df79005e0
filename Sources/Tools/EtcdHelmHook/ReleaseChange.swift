//  Decides whether a new StatefulSet can be applied to a release of the Helm chart without a loss
//  of the cluster's quorum or data.

/// A reason why the hook cannot let Helm apply a change now.
struct Objection: Error, Equatable {
    enum Kind {
        /// Waiting does not help, so the hook refuses the change at once.
        case final
        /// The hook waits for the problem to end, and refuses the change if it does not.
        case temporary
        /// The hook waits for the problem to end, and accepts the change even if it does not.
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

/// The current Kubernetes objects of a Helm release, together with the StatefulSet that Helm is
/// about to apply. Its checks use no clock and do no I/O.
///
/// A cluster without a ready pod has no quorum to lose, and the change may be what repairs it. So
/// in that case, the checks accept restarts. They still refuse changes after which the members
/// would not find their data, and the removal of members.
struct ReleaseChange: Sendable {
    private static let override = "If this is intended, repeat the command with --no-hooks"

    /// The StatefulSet that Helm is about to apply.
    var target: MemberSet
    /// Whether `target` uses a generated peer certificate that the hook has not created yet.
    var needsCertificate = false
    /// The existing StatefulSets of the release, under any name. Other clusters of the same parent
    /// chart are left out.
    var sets: [MemberSet] = []
    var pods: [Pod] = []
    /// The PersistentVolumeClaims that already exist for the pods of `target`, including the pods
    /// that the change deletes. They are found by name: the pod `etcd-0` uses `data-etcd-0`.
    var claims: [Claim] = []
    /// The names of the pods whose restore jobs have succeeded.
    var restored: Set<String> = []

    var current: MemberSet? { sets.first { $0.name == target.name } }
    var ready: [Pod] { pods.filter(\.isReady) }

    /// The number of members before the change. Pods count even without a StatefulSet, because an
    /// operator who grows the volumes deletes the StatefulSet and leaves its pods running.
    var size: Int {
        max(current?.size ?? 0, pods.filter { !$0.isTerminating }.map { $0.number + 1 }.max() ?? 0)
    }

    /// The numbers of the pods that the change deletes, such as 3 and 4 when five members become
    /// three.
    var leaving: Range<Int> { target.size..<max(size, target.size) }

    /// How many of the members that remain after the change can be down without a loss of the
    /// quorum.
    var spare: Int { (min(size, target.size) - 1) / 2 }

    /// The ready pods that the change keeps and restarts.
    var restarting: [Pod] {
        ready.filter { $0.number < target.size && $0.settings.checksum != target.template.checksum }
    }

    /// The ready pods against which the hook must test the peer certificate of `target`. Empty if a
    /// ready pod already uses the same secret, or if only one member will remain.
    var podsWithOtherCertificate: [Pod] {
        let secrets = ready.map(\.settings.peerSecret)
        return target.size == 1 || secrets.contains(target.template.peerSecret) ? [] : ready
    }

    /// The pods that `target` includes, but whose members have been removed from the cluster, for
    /// example by an upgrade that failed afterwards. Such a member rejoins when its pod is deleted.
    var removedPods: [Pod] { pods.filter { $0.isRemoved && $0.number < target.size } }

    /// Throws if the new pods would not continue the existing cluster, for example because they
    /// would get other volumes or peer URLs.
    func checkIdentity() throws(Objection) {
        if let other = (sets.map(\.name) + pods.map(\.owner)).first(where: { $0 != target.name }) {
            throw Objection(
                .final,
                "renaming the cluster from \(other) to \(target.name) would bootstrap an "
                    + "empty cluster on new volumes. Set fullnameOverride=\(other) to keep the "
                    + "name")
        }
        if let current, current.claims != target.claims {
            throw Objection(
                .final,
                "Kubernetes does not allow changes to the persistence values. For a larger "
                    + "size, see kubernetes.md#grow-the-volumes")
        }
        try checkRestore()
        try checkPlaces()
    }

    /// Throws if the cluster has no quorum to remove members, or would lose its quorum while the
    /// pods restart.
    func checkQuorum() throws(Objection) {
        if !leaving.isEmpty, ready.isEmpty {
            throw Objection(
                .temporary,
                "no pod is ready, so the cluster cannot shrink from \(size) to "
                    + "\(target.size) members. Keep replicaCount=\(size) until the cluster has a "
                    + "quorum; see kubernetes.md#remove-members")
        }
        try checkRestarts()
    }

    /// Throws if the change starts a restore over an existing cluster, or starts the members before
    /// their restore is complete.
    private func checkRestore() throws(Objection) {
        if target.restore != nil {
            let isRepeated = current?.restore == target.restore && size == target.size
            guard !isRepeated, current != nil || !pods.isEmpty || !claims.isEmpty else { return }
            throw Objection(
                .final,
                "restore.from would stop all members of \(target.name), which already has "
                    + "pods or volumes. Restore under another name, or roll back to a revision "
                    + "from after the restore")
        }
        guard let current, current.restore != nil else { return }
        if let pod = (0..<current.size).map(current.pod).first(where: { !restored.contains($0) }) {
            throw Objection(
                .final,
                "the job \(pod)-restore has not succeeded, so the members could start "
                    + "without the restored data. Wait for the job, or read its log")
        }
        if target.size < current.size {
            throw Objection(
                .final,
                "the backup was restored for \(current.size) members. Start all of them "
                    + "with replicaCount=\(current.size) before you remove any")
        }
    }

    /// Throws if the change gives the members other addresses or directories than they use now.
    private func checkPlaces() throws(Objection) {
        func check(_ name: String, against known: [PodSettings], _ advice: String) throws(Objection)
        {
            let values = known.map { $0.value(name, in: "POD") }
            let wanted = target.template.value(name, in: "POD")
            guard let present = values.first, !values.contains(wanted) else { return }
            throw Objection(
                .final, "\(name) cannot change from \"\(present)\" to \"\(wanted)\": \(advice)")
        }
        // A restore job has written data for the addresses and directories in its own StatefulSet,
        // so these count as in use, although no pod is ready.
        let working = ready.map(\.settings) + sets.filter { $0.restore != nil }.map(\.template)
        for name in ["ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_LISTEN_PEER_URLS"] {
            try check(
                name, against: working,
                "the members could no longer reach each other. Keep the previous "
                    + "clusterDomain, tls.peerAuto and tls.peerSecret (tls.peerAuto=false for "
                    + "http); see kubernetes.md#changes-that-the-hook-refuses")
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
            // Kubernetes restarts the old pods only after the new pods are ready. So the new
            // members must be able to join members that still have the old settings.
            let first =
                "new members could not join. Change auth and tls first, and replicaCount "
                + "in a second upgrade"
            try check("ETCD_ADVERTISE_CLIENT_URLS", against: working, first)
            try check("ETCD_JOIN_USER", against: working, first)
        }
        if needsCertificate, sets.isEmpty, let claim = claims.first(where: \.isForeign) {
            throw Objection(
                .final,
                "the claim \(claim.name) belongs to another chart, whose peer URLs the "
                    + "members must keep. Set tls.peerAuto=false for http URLs, or "
                    + "tls.peerSecret for https URLs")
        }
    }

    /// Throws if a rolling update would stop a member that the quorum needs. Kubernetes restarts
    /// the pods from the highest number down. It waits until each restarted pod is ready, but does
    /// not check whether the pods with lower numbers are ready.
    private func checkRestarts() throws(Objection) {
        guard let first = restarting.map(\.number).max() else { return }
        guard spare > 0 else {
            let updated = pods.filter { $0.settings.checksum == target.template.checksum }
            if !leaving.isEmpty, let stuck = updated.first, !updated.contains(where: \.isReady) {
                throw Objection(
                    .temporary,
                    "\(stuck.name) does not become ready with the new settings, and "
                        + "\(target.pod(first)) would get them next. Correct the settings before "
                        + "you lower replicaCount")
            }
            let settings = restarting.map(\.settings) + [target.template]
            if !settings.contains(where: \.isEphemeral) { return }
            throw Objection(
                .final,
                "this change restarts the pods, and without persistence a cluster of fewer "
                    + "than three members can lose its data. \(Self.override)")
        }
        let down = (0..<first).filter { !ready.map(\.number).contains($0) }
        if down.count >= spare {
            throw Objection(
                .temporary,
                "this change restarts \(target.pod(first)), which the quorum needs as long as "
                    + down.map(target.pod).joined(separator: " or ")
                    + " is not ready. Make all pods ready first; see "
                    + "kubernetes.md#changes-that-the-hook-refuses")
        }
        // If an earlier rolling update is still running, Kubernetes can stop its next pod at any
        // moment. Wait for that update, unless it is stuck at a pod that is not ready.
        if let checksum = current?.template.checksum, checksum != target.template.checksum,
            ready.count == size,
            let next = ready.filter({ $0.settings.checksum != checksum }).map(\.number).max()
        {
            throw Objection(
                .precaution, "the previous update has not yet restarted \(target.pod(next))")
        }
    }
}
