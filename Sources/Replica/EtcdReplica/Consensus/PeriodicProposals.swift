//  Proposals that are triggered by time: publishing this member's attributes, and expiring v2 keys.
//  Time never changes the state itself; it only adds entries to the Raft log.

import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import Raft
import RuntimeCore

/// Proposes this member's name and client URLs, and the expiry of v2 keys. The apply role calls
/// `check` ten times a second.
struct PeriodicProposals {
    /// The number of v2 keys that one entry expires, in a few milliseconds.
    static let expiriesPerEntry = 2_000

    private let localID: MemberID
    private let ids: RequestIDs
    private let wanted: Member
    private let requestMilliseconds: UInt64
    private var nextAnnouncement: Instant?
    private var lastSync: Instant?
    /// The time of the last proposed expiry, if it has left expired keys for the next one.
    private var partialExpiry: WallTime?
    /// The ID of the request that publishes the attributes after this startup. It distinguishes the
    /// request from those of earlier startups that are still in the Raft log.
    private(set) var announcementID: UInt64?
    /// Set when the request `announcementID` has been applied. Until then the request is retried.
    var isAnnounced = false

    init(localID: MemberID, ids: RequestIDs, settings: ApplyRole.Settings) {
        self.localID = localID
        self.ids = ids
        wanted = Member(
            id: localID, peerURLs: [], name: settings.name, clientURLs: settings.clientURLs)
        requestMilliseconds = settings.requestMilliseconds
    }

    mutating func check(
        now: ClockReading, v2State: V2State, outages: OutageMonitor, members: MemberDirectory,
        status: ReplicaStatus, _ outputs: inout [ApplyOutput]
    ) {
        // A member that has lost entries would not receive its proposals back in this term.
        guard status.leader != .none, !status.hasLostEntries else { return }
        announce(now, members, &outputs)
        endTTLs(now, v2State, outages, members, status, &outputs)
    }

    /// Proposes this member's name and client URLs until they have been applied. Waits until the
    /// cluster version is decided, because the version determines which format all members can
    /// read.
    private mutating func announce(
        _ now: ClockReading, _ members: MemberDirectory, _ outputs: inout [ApplyOutput]
    ) {
        if let next = nextAnnouncement, now.monotonic < next { return }
        guard !isAnnounced, members.local != nil, let release = members.clusterRelease else {
            return
        }
        nextAnnouncement = now.monotonic.advanced(byMilliseconds: requestMilliseconds)
        let id = announcementID ?? ids.next()
        announcementID = id
        let kind = InternalRaftRequest.Kind.clusterMemberAttributesSet(
            id: localID.rawValue, MemberAttributes(name: wanted.name, clientURLs: wanted.clientURLs)
        )
        if release >= .etcd35 {
            let request = InternalRaftRequest(header: RequestHeader(id: id), kind: kind)
            propose(request, now.monotonic, &outputs)
        } else {
            let request = V2Request(
                id: id, method: .put, path: ClusterRecords.attributesPath(localID),
                value: Bytes(wanted.attributesJSON))
            propose(request.entry(equalTo: kind), now.monotonic, &outputs)
        }
    }

    /// Proposes the next part of a large expiry, as soon as the last one has been applied.
    mutating func continueExpiry(
        _ now: ClockReading, _ v2State: V2State, _ outages: OutageMonitor,
        _ members: MemberDirectory, _ status: ReplicaStatus, _ outputs: inout [ApplyOutput]
    ) {
        guard let time = partialExpiry, v2State.nextExpiration > time else { return }
        partialExpiry = nil
        lastSync = nil
        endTTLs(now, v2State, outages, members, status, &outputs)
    }

    /// Expires v2 keys. When the TTL of a key has ended, the leader proposes its current time, at
    /// most twice a second. Every member then deletes the keys that expire up to that time, so all
    /// members delete the same keys, and none early. If very many keys have expired, it proposes an
    /// earlier time first, so that clients are served between the parts. After an outage, it
    /// proposes no time that would delete a key which the outage holds.
    private mutating func endTTLs(
        _ now: ClockReading, _ v2State: V2State, _ outages: OutageMonitor,
        _ members: MemberDirectory, _ status: ReplicaStatus, _ outputs: inout [ApplyOutput]
    ) {
        guard status.raftState == .leader else { return }
        if let last = lastSync,
            now.monotonic < last.advanced(byMilliseconds: Limits.v2SyncMilliseconds)
        {
            return
        }
        guard v2State.isWritable,
            let (time, isPartial) = outages.expiry(ofFirst: Self.expiriesPerEntry, now: now.wall)
        else { return }
        lastSync = now.monotonic
        partialExpiry = isPartial ? time : nil
        var request = V2Request(method: .expireKeys, time: time.unixNanoseconds)
        if members.clusterRelease.hasV2KeysEntries {
            let entry = InternalRaftRequest(
                header: RequestHeader(id: ids.next()), kind: .v2Keys(.request(request)))
            propose(entry, now.monotonic, &outputs)
        } else if !v2State.rejectsBareRequests {
            request.id = ids.next()
            propose(request.entry(in: members.clusterRelease), now.monotonic, &outputs)
        }
    }

    private func propose(
        _ request: InternalRaftRequest, _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        var data: [UInt8] = []
        request.encode(into: &data)
        propose(Bytes(data), now, &outputs)
    }

    private func propose(_ data: Bytes, _ now: Instant, _ outputs: inout [ApplyOutput]) {
        let expires = now.advanced(byMilliseconds: requestMilliseconds)
        outputs.append(.consensus(.propose(Proposal(data, expires: expires))))
    }
}
