//  The replica's own records in the database: the applied index, and the membership, which members
//  from 3.6 on read there (Protocol/peer-and-disk.md 6).

package import EtcdBackend
import EtcdMVCC
package import EtcdMembership
import JSON
package import Logging
package import Raft
package import RuntimeCore

/// The state of a downgrade, replicated to every member.
package struct DowngradeState: Sendable, Hashable {
    package var targetVersion: String
    package var isEnabled: Bool

    package init(targetVersion: String = "", isEnabled: Bool = false) {
        self.targetVersion = targetVersion
        self.isEnabled = isEnabled
    }

    /// `nil` if no downgrade is in progress.
    package var target: SemanticVersion? {
        isEnabled ? SemanticVersion(targetVersion)?.line : nil
    }
}

extension Cluster {
    /// Returns this membership, read from a database, restricted to the Raft configuration of a
    /// snapshot. The database of a leader that is still replaying its WAL can contain later
    /// changes.
    package func limited(to confState: ConfState) -> Cluster {
        let ids = confState.voters + confState.learners
        let members = ids.map { id in
            var found = member(id) ?? Member(id: id, peerURLs: [])
            found.isLearner = confState.learners.contains(id)
            return found
        }
        return Cluster(
            members: members, removed: removed.filter { !ids.contains($0) }, version: version)
    }
}

/// Reads and writes the database's records of the applied index, the membership and the versions.
package enum DatabaseRecords {
    static let meta = StoreBuckets.meta
    static let cluster = Bucket(name: Bytes("cluster"), number: 4, isSequential: false)
    static let members = Bucket(name: Bytes("members"), number: 5, isSequential: false)
    static let removedMembers = Bucket(
        name: Bytes("members_removed"), number: 6, isSequential: false)

    package static let consistentIndexKey = Bytes("consistent_index")
    private static let termKey = Bytes("term")
    private static let confStateKey = Bytes("confState")
    static let storageVersionKey = Bytes("storageVersion")
    private static let clusterVersionKey = Bytes("clusterVersion")
    private static let downgradeKey = Bytes("downgrade")
    private static let removedValue = Bytes("removed")

    /// The path of a database that was received from the leader for the snapshot at `index`.
    package static func receivedPath(_ index: LogIndex, in directory: String) -> String {
        "\(directory)/\(String(index.rawValue, radix: 16, width: 16)).snap.db"
    }

    // MARK: applied index

    /// The last entry whose effects the database contains; 0 for a new database.
    package static func appliedIndex(in backend: Backend) -> LogIndex {
        appliedIndex(backend.get(meta, key: consistentIndexKey))
    }

    package static func appliedIndex(_ record: Bytes?) -> LogIndex { LogIndex(number(record)) }

    package static func appliedTerm(in backend: Backend) -> Term {
        Term(number(backend.get(meta, key: termKey)))
    }

    /// Records the applied index, with the term and the Raft configuration. The latter two are
    /// omitted in clusters below 3.5, because those releases would not keep them up to date.
    package static func setApplied(
        _ index: LogIndex, _ term: Term, _ confState: ConfState, in backend: Backend
    ) {
        backend.put(meta, key: consistentIndexKey, value: bigEndian(index.rawValue))
        if let version = clusterVersion(in: backend)?.settled, version < .etcd35 {
            for key in [termKey, confStateKey] where backend.get(meta, key: key) != nil {
                backend.delete(meta, key: key)
            }
            return
        }
        backend.put(meta, key: termKey, value: bigEndian(term.rawValue))
        if !confState.voters.isEmpty {
            backend.put(meta, key: confStateKey, value: json(confState))
        }
    }

    private static func number(_ bytes: Bytes?) -> UInt64 {
        guard let bytes, bytes.count == 8 else { return 0 }
        return bytes.array.reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func bigEndian(_ value: UInt64) -> Bytes {
        withUnsafeBytes(of: value.bigEndian) { Bytes(Array($0)) }
    }

    private static func json(_ state: ConfState) -> Bytes {
        func list(_ ids: [MemberID]) -> String {
            "[" + ids.map { String($0.rawValue) }.joined(separator: ",") + "]"
        }
        var text = "{\"voters\":" + list(state.voters)
        if !state.learners.isEmpty { text += ",\"learners\":" + list(state.learners) }
        if !state.votersOutgoing.isEmpty {
            text += ",\"voters_outgoing\":" + list(state.votersOutgoing)
        }
        if !state.learnersNext.isEmpty {
            text += ",\"learners_next\":" + list(state.learnersNext)
        }
        return Bytes(text + ",\"auto_leave\":\(state.autoLeave)}")
    }

    /// Whether a record may differ between members with equal data (Protocol/grpc-v3.md 10).
    package static func isVolatile(_ bucket: Bytes, _ key: UnsafeRawBufferPointer) -> Bool {
        if bucket == V2KeysRecords.bucket.name || bucket == RevisionAuthors.bucket.name
            || StoreBuckets.isSavedIndex(bucket, key)
        {
            return true
        }
        guard bucket == meta.name else { return false }
        let key = Bytes(Array(key))
        return key == consistentIndexKey || key == termKey || key == storageVersionKey
            || key == Lineage.key
    }

    // MARK: membership

    static func set(_ member: Member, in backend: Backend) {
        backend.put(members, key: Bytes("\(member.id)"), value: Bytes(member.json()))
    }

    static func remove(_ id: MemberID, from backend: Backend) {
        backend.delete(members, key: Bytes("\(id)"))
        backend.put(removedMembers, key: Bytes("\(id)"), value: removedValue)
    }

    /// Deletes the database's records of members that are not in `cluster`. The database and
    /// `cluster` must reflect the same Raft entry. Restores by older releases of etcd left such
    /// members behind, and etcd 3.6 and later list them again.
    package static func removeUnknownMembers(
        to cluster: Cluster, from backend: Backend, logger: Logger
    ) {
        var unknown: [Member] = []
        backend.scan(members, from: .empty, to: nil) { _, value in
            if let member = try? Member(json: Bytes(Array(value))), cluster.member(member.id) == nil
            {
                unknown.append(member)
            }
            return true
        }
        for member in unknown {
            logger.warning(
                "removing unknown member from the database",
                metadata: ["member-id": "\(member.id)", "peer-urls": "\(member.peerURLs)"])
            remove(member.id, from: backend)
        }
    }

    /// The cluster version; in a restored database, that of the cluster of the backup.
    package static func clusterVersion(in backend: Backend) -> SemanticVersion? {
        backend.get(cluster, key: clusterVersionKey).flatMap { SemanticVersion($0.text) }
    }

    static func setClusterVersion(_ version: String, in backend: Backend) {
        backend.put(cluster, key: clusterVersionKey, value: Bytes(version))
    }

    static func setDowngrade(_ state: DowngradeState, in backend: Backend) {
        var text = Array("{\"target-version\":".utf8)
        JSONValue.writeString(Bytes(state.targetVersion), into: &text)
        text += Array(",\"enabled\":\(state.isEnabled)}".utf8)
        backend.put(cluster, key: downgradeKey, value: Bytes(text))
    }

    /// Whether a downgrade has ever been enabled.
    package static func hasDowngrade(in backend: Backend) -> Bool {
        backend.get(cluster, key: downgradeKey) != nil
    }

    static func downgrade(in backend: Backend) -> DowngradeState {
        guard let bytes = backend.get(cluster, key: downgradeKey),
            let value = try? JSONValue.parse(bytes)
        else { return DowngradeState() }
        return DowngradeState(
            targetVersion: value["target-version"]?.text ?? "",
            isEnabled: value["enabled"]?.bool ?? false)
    }

    /// Returns the membership as of the last entry that the database contains. The newest snapshot
    /// in the WAL, if there is one, may be much older.
    ///
    /// - Parameter snapshot: the membership in that snapshot, used where the database has no
    ///   records.
    package static func membership(in backend: Backend, otherwise snapshot: Cluster) -> Cluster {
        var known: [Member] = []
        backend.scan(members, from: .empty, to: nil) { _, value in
            if let member = try? Member(json: Bytes(Array(value))) { known.append(member) }
            return true
        }
        var removed: [MemberID] = []
        backend.scan(removedMembers, from: .empty, to: nil) { key, _ in
            if let id = UInt64(String(decoding: key, as: UTF8.self), radix: 16) {
                removed.append(MemberID(id))
            }
            return true
        }
        let version = backend.get(cluster, key: clusterVersionKey).map {
            String(decoding: $0.array, as: UTF8.self)
        }
        return Cluster(
            members: known.isEmpty ? snapshot.members : known,
            removed: known.isEmpty ? snapshot.removed : removed,
            version: version ?? snapshot.version)
    }

    /// Replaces the membership in the database.
    package static func replaceMembership(with wanted: Cluster, in backend: Backend) {
        for bucket in [members, removedMembers] {
            var keys: [Bytes] = []
            backend.scan(bucket, from: .empty, to: nil) { key, _ in
                keys.append(Bytes(Array(key)))
                return true
            }
            for key in keys { backend.delete(bucket, key: key) }
        }
        for member in wanted.members { set(member, in: backend) }
        for id in wanted.removed {
            backend.put(removedMembers, key: Bytes("\(id)"), value: removedValue)
        }
        if let version = wanted.version { setClusterVersion(version, in: backend) }
    }
}
