//  Applies v2 requests and the entries that keep the v2 keys equal on all members (V2Keys.md).

import EtcdMembership
import EtcdProto
import EtcdV2Store
import Logging
package import Raft
import RuntimeCore

extension Applier {
    /// Applies a v2 request in its bare format, which etcd before 3.6 writes and reads.
    func applyBare(
        _ request: V2Request, at index: LogIndex, _ replies: inout ReplyBatches
    ) throws -> Outcome {
        v2State.noteBareRequest(at: index)
        if request.method == .put, request.previousExists == nil, !request.comparesPrevious {
            if let id = ClusterRecords.member(publishingTo: request.path) {
                return try publish(request, of: id, at: index)
            }
            if request.path == ClusterRecords.versionPath {
                return try setVersion(request.value.text, at: index)
            }
        }
        apply(request, at: index, &replies)
        return .none
    }

    func apply(
        _ change: V2KeysEntry, of entry: Entry, _ replies: inout ReplyBatches
    ) -> Outcome {
        v2State.noteKeysEntry(at: entry.index)
        // After a downgrade, members of etcd 3.5 ignore these entries.
        let isObsolete = !members.clusterRelease.hasV2KeysEntries
        switch change {
        case .request(let request) where isObsolete:
            let error = ServerError.other("etcdserver: cluster version changed; retry the request")
            reply(to: request, .failed(error), &replies)
        case .request(let request):
            apply(request, at: entry.index, &replies)
        case .suspend, .content:
            guard !isObsolete, entry.index > v2State.status.index else { break }
            return applyDecision(change, of: entry, &replies)
        }
        return .none
    }

    /// Applies an entry that begins or ends a suspension.
    private func applyDecision(
        _ change: V2KeysEntry, of entry: Entry, _ replies: inout ReplyBatches
    ) -> Outcome {
        func keep(_ image: V2Image? = nil, suspension: String? = nil) {
            let ended = v2State.replace(
                by: image, at: entry.index, membership: members.snapshot, suspension: suspension)
            for watch in ended { replies.add(watch, .v2WatchEnded) }
            if suspension == nil { logger.info("v2 keys are writable again") }
        }
        switch change {
        case .suspend(let reason, let chosen):
            if v2State.status.suspension == nil {
                logger.warning(
                    "v2 keys are read-only from now on", metadata: ["reason": "\(reason)"])
                v2State.updateStatus { $0.suspension = reason }
            }
            guard let chosen else { break }
            if chosen == v2State.digestOfAnyCopy {
                keep(suspension: reason)
            } else {
                v2State.updateStatus { $0.isCurrent = false }
            }
            return .v2KeysChosen
        // In another term, requests may have been applied since the digest was taken.
        case .content(let store, entry.term, let digest):
            // Changes of the membership raise the store index while the keys are read-only.
            if let own = v2State.digest, let digest,
                store.isEmpty ? own.checksum == digest.checksum : own == digest
            {
                keep()
            } else if let image = store.isEmpty ? nil : read(compressed: store) {
                keep(image)
            } else if digest != nil {
                // Members with an equal copy accept writes again. Without a digest, all fail.
                v2State.updateStatus { $0.outdate() }
            }
        case .content, .request: break
        }
        return .none
    }

    /// Applies an entry again if it is a `V2KeysEntry`, to the received copy in `keys`.
    package func redo(_ entry: Entry, on keys: V2State) {
        guard entry.kind == .normal,
            case .internalRequest(let request)? = try? EntryPayload.decode(entry.data),
            case .v2Keys(let change) = request.kind
        else { return }
        let silent = Applier(
            v3: v3, v2State: keys, now: now, registry: ProposalRegistry(), members: members,
            logger: Logger(label: "redo") { _ in SwiftLogNoOpLogHandler() },
            maxLearners: maxLearners, timer: nil)
        var replies = ReplyBatches()
        _ = silent.apply(change, of: entry, &replies)
    }

    /// Raises the index of the v2 store. Not below version 3.6, where members of etcd store the v2
    /// keys, too, and would ignore the entry.
    func raiseV2Index(at index: LogIndex) {
        guard members.clusterRelease.hasV2KeysEntries, index > v2State.status.index else { return }
        v2State.noteOtherChange(at: index)
        v2State.change { $0.raiseIndex(steps: 1) }
    }

    /// Returns the store in a `content` entry; `nil` if it cannot be read.
    private func read(compressed: Bytes) -> V2Image? {
        if v3.views.memory.isHalfFull { v2State.releaseKeys() }
        let reader = Gzip.Reader(compressed)
        do {
            return try V2Image(memory: v2State.shares) {
                try reader.next(LongBytes.partBytes).map { Bytes($0) }
            }
        } catch {
            logger.error("cannot read the v2 keys of the leader", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Applies a v2 request of a client, or the leader's request to delete expired keys.
    private func apply(
        _ request: V2Request, at index: LogIndex, _ replies: inout ReplyBatches
    ) {
        if request.method == .expireKeys {
            v2State.noteExpiry(upTo: WallTime(unixNanoseconds: request.time))
        }
        let keys = v2State.status
        guard index > keys.index else { return }
        if !keys.isCurrent { v3.effects?.noteUnknown() }
        let before = v3.effects == nil ? nil : v2State.currentIndex
        defer {
            if let before, v2State.currentIndex != before {
                v3.effects?.add(Bytes("\(v2State.currentIndex - before)"), request.value)
            }
        }
        if let error = keys.writeError { return reply(to: request, .failed(error), &replies) }
        if request.method == .expireKeys {
            v2State.change(at: index) {
                $0.deleteExpired(upTo: WallTime(unixNanoseconds: request.time))
            }
            return
        }
        if v2State.updatesDirectory(request) { v3.note(.directoryUpdate, at: index) }
        let result: Result<V2Event, V2Error>
        var rejection: V2Error?
        do throws(V2Error) {
            result = .success(
                try v2State.change(at: index) { store throws(V2Error) in
                    try write(request, to: store)
                })
        } catch {
            result = .failure(error)
            rejection = error
        }
        v2State.noteChange(of: request.path, at: index)
        timer?.applied(
            AppliedOperation(request.method), rejection: rejection,
            request: RequestText.applied(request))
        reply(
            to: request,
            .v2(result, raftIndex: raft.committed.rawValue, raftTerm: raft.term.rawValue),
            &replies)
    }

    /// Replies to the client that waits for the request, if any. Only the member that has proposed
    /// the request can have such a client.
    private func reply(to request: V2Request, _ reply: Reply, _ replies: inout ReplyBatches) {
        guard request.id >> 48 == members.localID.rawValue & 0xFFFF,
            let address = registry.take(request.id)
        else { return }
        replies.add(address, reply)
    }

    /// Executes the store operation that a request stands for (Protocol/http-v2.md 2.1).
    private func write(_ request: V2Request, to store: V2Store) throws(V2Error) -> V2Event {
        let now = now.wall
        let expiration =
            request.expiration == 0 ? nil : WallTime(unixNanoseconds: request.expiration)
        let refresh = request.refresh ?? false
        switch request.method {
        case .post:
            return try store.create(
                request.path, isDirectory: request.isDirectory, value: request.value,
                unique: true, expiration: expiration, now: now)
        case .put:
            if request.previousExists == false {
                return try store.create(
                    request.path, isDirectory: request.isDirectory, value: request.value,
                    unique: false, expiration: expiration, now: now)
            }
            if request.comparesPrevious {
                return try store.compareAndSwap(
                    request.path, previousValue: request.previousValue,
                    previousIndex: request.previousIndex, value: request.value,
                    expiration: expiration, refresh: refresh, now: now)
            }
            if request.previousExists == true {
                return try store.update(
                    request.path, value: request.value, expiration: expiration, refresh: refresh,
                    now: now)
            }
            return try store.set(
                request.path, isDirectory: request.isDirectory, value: request.value,
                expiration: expiration, refresh: refresh, now: now)
        case .delete:
            if request.comparesPrevious {
                return try store.compareAndDelete(
                    request.path, previousValue: request.previousValue,
                    previousIndex: request.previousIndex, now: now)
            }
            return try store.delete(
                request.path, isDirectory: request.isDirectory, recursive: request.recursive,
                now: now)
        case .quorumGet:
            // Only members of etcd propose lists, and they make the response for their client.
            return try store.find(request.path, recursive: request.recursive)
                .event(now: now, isShallow: true)
        case .get, .expireKeys, .other:
            throw V2Error(.raftInternal, cause: ServerError.unknownMethod.text)
        }
    }
}
