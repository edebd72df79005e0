//  Applies committed Raft entries and replies to the clients that wait for them.

import EtcdAuth
import EtcdBackupPolicy
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
import EtcdV2Store
package import Logging
package import Raft
package import RuntimeCore

/// Applies one entry at a time. The resulting state depends only on the previous state and the
/// entry.
package struct Applier {
    package enum Outcome {
        case none
        /// The entry was the request that publishes this member's attributes after this startup.
        case published
        /// The entry has set the cluster version. `isLower` is true if the previous version was
        /// higher.
        case clusterVersion(isLower: Bool)
        /// A downgrade was enabled or cancelled.
        case downgrade
        /// No copy of the v2 keys was current, and the entry has chosen one.
        case v2KeysChosen
        /// The entry was a membership change, with or without effect. The consensus role must be
        /// notified. The `PeerChange` may concern the local member, too.
        case membership(ConfChangeV2, PeerChange?)
        /// This release cannot apply the entry. The member must stop, or its data would differ from
        /// that of the other members.
        case failed(String)
        /// The entry has begun a physical compaction. Reply to the client when that is finished.
        case compacting(ReplyAddress, CompactionResponse)
        /// The database has outgrown its quota.
        case outgrewQuota
    }

    /// The v3 state. Entries that its database already contained at startup are skipped.
    let v3: V3State
    let v2State: V2State
    package var now: ClockReading

    let registry: ProposalRegistry
    let members: MemberDirectory
    /// The term and the commit index of this member, for the headers of replies.
    package var raft: (term: Term, committed: LogIndex) = (0, 0)
    let logger: Logger
    let maxLearners: Int
    /// The ID of the request that publishes this member's attributes after this startup.
    package var announcementID: UInt64?
    /// Whether the replay begins at the first snapshot of a cluster that was restored from a
    /// backup.
    package var startsAtRestore = false
    /// Measures the latency of applying each entry; `nil` when an offline tool applies entries.
    package let timer: ApplyTimer?

    package init(
        v3: V3State, v2State: V2State, now: ClockReading, registry: ProposalRegistry,
        members: MemberDirectory, logger: Logger, maxLearners: Int, timer: ApplyTimer?
    ) {
        self.v3 = v3
        self.v2State = v2State
        self.now = now
        self.registry = registry
        self.members = members
        self.logger = logger
        self.maxLearners = maxLearners
        self.timer = timer
    }

    package func apply(_ entry: Entry, _ replies: inout ReplyBatches) -> Outcome {
        v3.noteInLineage(entry)
        do {
            switch entry.kind {
            case .normal:
                return try applyNormal(entry, &replies)
            case .confChange:
                let change = try ConfChange(decoding: entry.data)
                return try applyMembership(change, at: entry.index, &replies)
            case .confChangeV2:
                return .membership(try ConfChangeV2(decoding: entry.data), nil)
            }
        } catch {
            let subject = entry.kind == .normal ? "" : "bad membership change: "
            return .failed("Raft log entry \(entry.index): \(subject)\(error)")
        }
    }

    private func applyNormal(_ entry: Entry, _ replies: inout ReplyBatches) throws -> Outcome {
        let payload: EntryPayload
        do {
            payload = try EntryPayload.decode(entry.data)
        } catch {
            return .failed("Raft log entry \(entry.index): cannot be read: \(error)")
        }
        switch payload {
        case .empty:
            return .none
        case .v2(let request):
            return try applyBare(request, at: entry.index, &replies)
        case .internalRequest(let request):
            switch request.kind {
            case .v2(let inner):
                return try applyBare(inner, at: entry.index, &replies)
            case .v2Keys(let change):
                return apply(change, of: entry, &replies)
            case .clusterVersionSet(let version):
                return try setVersion(version, at: entry.index)
            case .clusterMemberAttributesSet(let id, let attributes):
                var member = Member(id: MemberID(id), peerURLs: [])
                member.name = attributes.name
                member.clientURLs = attributes.clientURLs
                try inheritVersion(at: entry.index)
                try setAttributes(of: member, json: Bytes(member.attributesJSON), at: entry.index)
                return announced(by: request.id)
            case .range(let range):
                guard let change = LineageChange(range) else {
                    return applyV3(request, at: entry.index, &replies)
                }
                let former = v3.lineage.branch.value
                v3.lineage.apply(change, at: entry.index, applied: v3.appliedIndex)
                if former != 0, case let branch = v3.lineage.branch.value, branch != former {
                    let revision = branch == 0 ? v3.store.reader.currentRevision : nil
                    v3.views.forcedRevision.withLock { $0 = revision }
                }
                if change.raisesV2Index { raiseV2Index(at: entry.index) }
                if change.compares, entry.index > v3.appliedIndex {
                    v3.views.comparisons.add(ComparisonPoint(at: entry.index, v3, v2State))
                    if let address = registry.take(request.id) { replies.add(address, .barrier) }
                }
                return .none
            case .other(WALVersion.testField, _) where v3.settings.serverVersion >= .etcd36:
                return .none
            case .other(let field, _):
                return .failed(
                    "Raft log entry \(entry.index): request kind \(field) cannot be applied by "
                        + "this release")
            default:
                return applyV3(request, at: entry.index, &replies)
            }
        }
    }

    /// Applies a v3 request, and replies to its client. Skips an entry that the database already
    /// contains; no client waits for such an entry.
    private func applyV3(
        _ request: InternalRaftRequest, at index: LogIndex, _ replies: inout ReplyBatches
    ) -> Outcome {
        guard index > v3.appliedIndex else { return .none }
        let id = request.id
        let isOwn = id >> 48 == members.localID.rawValue & 0xFFFF
        let address = isOwn ? registry.take(id) : nil
        let sender = AuthInfo(
            username: request.header?.username ?? "", revision: request.header?.authRevision ?? 0)
        if !isOwn, let header = request.header { v3.noteAuthRevision(of: header, at: index) }
        let applier = V3Applier(
            v3State: v3, members: members, term: raft.term, now: now.monotonic, index: index,
            sender: sender, maxResponseBytes: address == nil ? 0 : Limits.maxResponseBytes,
            isInternal: isOwn && address == nil)
        let previous = v3.store.reader.currentRevision
        let response = applier.apply(request.kind)
        if case let revision = v3.store.reader.currentRevision, revision > previous,
            let stamp = request.header?.stamp
        {
            v3.views.authors.record(stamp, of: revision, in: v3.backend)
        }
        switch response {
        case .now(let result):
            if case .failure(let error) = result {
                note(request, error)
            } else {
                note(request, nil)
                if case .success(.auth) = result { v3.auth.logChange(request.kind, logger) }
            }
            if let address { replies.add(address, .v3(result)) }
            if case .downgradeInfoSet = request.kind { return .downgrade }
            return .none
        case .outgrewQuota(let result):
            note(request, nil)
            if let address { replies.add(address, .v3(result)) }
            return .outgrewQuota
        case .afterCompaction(let response):
            note(request, nil)
            return address.map { .compacting($0, response) } ?? .none
        case .failed(let reason):
            if let address { replies.add(address, .failed(.stopped)) }
            return .failed("Raft log entry \(index): \(reason)")
        }
    }

    /// Records metrics of a request, and logs changes of alarms.
    private func note(_ request: InternalRaftRequest, _ error: ServerError?) {
        if let operation = AppliedOperation(request.kind) {
            timer?.applied(operation, rejection: error, request: RequestText.applied(request))
        }
        guard case .alarm(let alarm) = request.kind, error == nil, alarm.action != .get,
            alarm.alarm != .none
        else { return }
        var metadata: Logger.Metadata = [
            "alarm": "\(alarm.alarm.name)", "from": "\(String(alarm.memberID, radix: 16))",
        ]
        if alarm.lacksMemory {
            // A member has no name until it has published one.
            let id = MemberID(alarm.memberID)
            let name = members.member(id).flatMap { $0.name.isEmpty ? nil : $0.name } ?? "\(id)"
            metadata["cause"] = "the stored data fills its share of the memory of member \(name)"
            metadata["next-step"] = "\(StoredMemory.alarmCures)"
        }
        logger.warning(
            alarm.action == .activate ? "alarm raised" : "alarm disarmed", metadata: metadata)
    }

    // MARK: member attributes, cluster version

    func publish(_ request: V2Request, of id: MemberID, at index: LogIndex) throws -> Outcome {
        var member = Member(id: id, peerURLs: [])
        do throws(MemberFormatError) {
            try member.readAttributes(request.value)
        } catch {
            return .failed("attributes of member \(id): \(error)")
        }
        try setAttributes(of: member, json: request.value, at: index)
        return announced(by: request.id)
    }

    /// Returns `.published` if `request` is the announcement of this startup, and not a replayed
    /// one of an earlier startup.
    private func announced(by request: UInt64) -> Outcome {
        request == announcementID ? .published : .none
    }

    private func setAttributes(of member: Member, json: Bytes, at index: LogIndex) throws {
        // The member may have been removed after it proposed its attributes.
        guard members.member(member.id) != nil else { return }
        members.update {
            $0.setAttributes(name: member.name, clientURLs: member.clientURLs, of: member.id)
        }
        try updateRecords(at: index) {
            try ClusterRecords.setAttributes(json, of: member.id, in: v2State, now: now.wall)
        }
        recordInDatabase(member.id, at: index)
    }

    /// Sets the cluster version of a restored cluster to that of its backup, if a member publishes
    /// its attributes before any entry has set a version. Only etcd 3.6 and later do that: they
    /// take the version from the database, and so never propose it.
    private func inheritVersion(at index: LogIndex) throws {
        // In any other replay, the version in the database is that of a later entry.
        guard members.clusterVersion == nil, index > v3.appliedIndex || startsAtRestore,
            let version = DatabaseRecords.clusterVersion(in: v3.backend)
        else { return }
        _ = try setVersion("\(version)", at: index)
    }

    func setVersion(_ version: String, at index: LogIndex) throws -> Outcome {
        let previous = members.clusterVersion
        let previousRelease = members.clusterRelease
        members.update { $0.version = version }
        try updateRecords(at: index) {
            try ClusterRecords.setVersion(version, in: v2State, now: now.wall)
            // Below 3.6, no entry can end a suspension, because etcd 3.5 would ignore it.
            if !members.clusterRelease.hasV2KeysEntries {
                v2State.updateStatus { $0.suspension = nil }
            }
        }
        if let previousRelease, let release = members.clusterRelease, release < previousRelease {
            v2State.noteDowngrade()
        }
        if index > v3.appliedIndex {
            DatabaseRecords.setClusterVersion(version, in: v3.backend)
        }
        logger.info(
            previous == nil ? "set initial cluster version" : "updated cluster version",
            metadata: ["cluster-version": "\(version)", "from": "\(previous ?? "none")"])
        guard let previousRelease, let release = members.clusterRelease else {
            return .clusterVersion(isLower: false)
        }
        return .clusterVersion(isLower: release < previousRelease)
    }

    /// Changes the membership records in the v2 store, unless it already contains the entry.
    private func updateRecords(at index: LogIndex, _ body: () throws -> Void) rethrows {
        v2State.noteOtherChange(at: index)
        if index > v2State.status.index { try body() }
    }

    // MARK: membership changes

    private func applyMembership(
        _ change: ConfChange, at index: LogIndex, _ replies: inout ReplyBatches
    ) throws -> Outcome {
        let context = try change.context.isEmpty ? nil : ConfChangeContext(json: change.context)
        let address = registry.take(change.id)
        do throws(MembershipError) {
            try members.snapshot.validate(change, context: context, maxLearners: maxLearners)
        } catch {
            logger.warning(
                "membership change has no effect",
                metadata: ["node": "\(change.node)", "reason": "\(error)"])
            if let address { replies.add(address, .failed(serverError(error))) }
            // Raft must still apply the change, as one that concerns no member.
            var nothing = change
            nothing.node = .none
            return .membership(ConfChangeV2(nothing), nil)
        }
        let effect = try record(change, context, at: index)
        recordInDatabase(change.node, at: index)
        if let address { replies.add(address, .members(members.list)) }
        return .membership(ConfChangeV2(change), effect)
    }

    /// Updates the member's record in the database to match `members`.
    private func recordInDatabase(_ id: MemberID, at index: LogIndex) {
        guard index > v3.appliedIndex else { return }
        if let member = members.member(id) {
            DatabaseRecords.set(member, in: v3.backend)
        } else if members.isRemoved(id) {
            DatabaseRecords.remove(id, from: v3.backend)
        }
        DatabaseRecords.removeUnknownMembers(
            to: members.snapshot, from: v3.backend, logger: logger)
    }

    /// Applies a valid membership change to `members` and to the records in the v2 store.
    private func record(
        _ change: ConfChange, _ context: ConfChangeContext?, at index: LogIndex
    ) throws -> PeerChange? {
        switch change.kind {
        case .addNode, .addLearnerNode:
            if context?.isPromotion == true {
                members.update { $0.promote(change.node) }
                if let promoted = members.member(change.node) {
                    try updateRecords(at: index) {
                        try ClusterRecords.update(promoted, in: v2State, now: now.wall)
                    }
                }
                logger.info("promoted member", metadata: ["member": "\(change.node)"])
                return nil
            }
            var member = context?.member ?? Member(id: change.node, peerURLs: [])
            guard member.id == change.node else {
                throw ClusterRecordError(
                    description: "it adds \(change.node), but describes member \(member.id)")
            }
            member.isLearner = change.kind == .addLearnerNode
            members.update { $0.add(member) }
            try updateRecords(at: index) {
                try ClusterRecords.add(member, to: v2State, now: now.wall)
            }
            logger.info(
                "added member",
                metadata: [
                    "added-peer-id": "\(member.id)",
                    "added-peer-peer-urls": "\(member.peerURLs)",
                ])
            return .add(member)
        case .updateNode:
            members.update { $0.setPeerURLs(context?.member.peerURLs ?? [], of: change.node) }
            guard let updated = members.member(change.node) else { return nil }
            if updated.isLearner != context?.member.isLearner { v3.note(.learnerUpdate, at: index) }
            try updateRecords(at: index) {
                try ClusterRecords.update(updated, in: v2State, now: now.wall)
            }
            logger.info("updated member", metadata: ["member": "\(change.node)"])
            return .update(updated)
        case .removeNode:
            members.update { $0.remove(change.node) }
            try updateRecords(at: index) {
                try ClusterRecords.remove(change.node, from: v2State, now: now.wall)
            }
            logger.info("removed member", metadata: ["removed-remote-peer-id": "\(change.node)"])
            return .remove(change.node)
        }
    }

    private func serverError(_ rejection: MembershipError) -> ServerError {
        switch rejection {
        case .removed(let id): .memberIDRemoved(id.rawValue)
        case .exists: .memberIDExists
        case .unknown(let id): .memberNotFound(id.rawValue)
        case .peerURLExists: .peerURLExists
        case .notLearner: .memberNotLearner
        case .tooManyLearners: .tooManyLearners
        }
    }
}
