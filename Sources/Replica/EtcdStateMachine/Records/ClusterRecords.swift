//  The membership records in the v2 store. Snapshots contain them, and members of every 2.x and 3.x
//  release read them there (Protocol/peer-and-disk.md 4.2).

package import EtcdMembership
package import EtcdV2Store
package import Raft
package import RuntimeCore

/// The error for membership records that cannot be read or changed.
package struct ClusterRecordError: Error, Sendable, CustomStringConvertible {
    package let description: String
}

/// Reads and writes the membership records, which are the keys under `/0` in the v2 store.
package enum ClusterRecords {
    static let membersPath = "/0/members"
    static let removedPath = "/0/removed_members"
    package static let versionPath: Bytes = Bytes("/0/version")

    static func memberPath(_ id: MemberID) -> Bytes { Bytes("\(membersPath)/\(id)") }
    static func raftAttributesPath(_ id: MemberID) -> Bytes {
        Bytes("\(membersPath)/\(id)/raftAttributes")
    }
    package static func attributesPath(_ id: MemberID) -> Bytes {
        Bytes("\(membersPath)/\(id)/attributes")
    }
    static func removedPath(_ id: MemberID) -> Bytes { Bytes("\(removedPath)/\(id)") }

    /// The member whose attributes a v2 write to `path` sets; `nil` for other paths.
    package static func member(publishingTo path: Bytes) -> MemberID? {
        let text = path.text
        guard text.hasPrefix(membersPath + "/"), text.hasSuffix("/attributes") else { return nil }
        let id = text.dropFirst(membersPath.utf8.count + 1).dropLast("/attributes".utf8.count)
        return UInt64(id, radix: 16).map { MemberID($0) }
    }

    // MARK: writing (fails if a v2 request or a corrupted snapshot has changed the records)

    static func add(_ member: Member, to v2State: V2State, now: WallTime) throws {
        try change("adding \(member.id)", v2State) { store throws(V2Error) in
            _ = try store.create(
                raftAttributesPath(member.id), isDirectory: false,
                value: Bytes(member.raftAttributesJSON), unique: false, expiration: nil, now: now)
        }
    }

    static func update(_ member: Member, in v2State: V2State, now: WallTime) throws {
        try change("updating \(member.id)", v2State) { store throws(V2Error) in
            _ = try store.update(
                raftAttributesPath(member.id), value: Bytes(member.raftAttributesJSON),
                expiration: nil, refresh: false, now: now)
        }
    }

    static func remove(_ id: MemberID, from v2State: V2State, now: WallTime) throws {
        try change("removing \(id)", v2State) { store throws(V2Error) in
            _ = try store.delete(memberPath(id), isDirectory: true, recursive: true, now: now)
            _ = try store.create(
                removedPath(id), isDirectory: false, value: .empty, unique: false, expiration: nil,
                now: now)
        }
    }

    static func setAttributes(_ json: Bytes, of id: MemberID, in v2State: V2State, now: WallTime)
        throws
    {
        try change("attributes of \(id)", v2State) { store throws(V2Error) in
            _ = try store.set(
                attributesPath(id), isDirectory: false, value: json, expiration: nil,
                refresh: false, now: now)
        }
    }

    static func setVersion(_ version: String, in v2State: V2State, now: WallTime) throws {
        try change("cluster version", v2State) { store throws(V2Error) in
            _ = try store.set(
                versionPath, isDirectory: false, value: Bytes(version), expiration: nil,
                refresh: false, now: now)
        }
    }

    private static func change(
        _ what: String, _ v2State: V2State, _ body: (V2Store) throws(V2Error) -> Void
    ) throws {
        do throws(V2Error) {
            try v2State.change(body)
        } catch {
            throw ClusterRecordError(
                description: "membership record (\(what)): \(error.message) \(error.cause)")
        }
    }

    // MARK: complete membership

    /// Returns a v2 store that contains only the membership records, as in the snapshots of etcd
    /// 3.6 and later.
    package static func image(of cluster: Cluster) -> V2Image {
        let store = V2Store()
        write(cluster, to: store)
        return store.image
    }

    /// Returns that store in etcd's format.
    package static func saved(_ cluster: Cluster) -> Bytes { Bytes(image(of: cluster).save()) }

    /// Updates the membership records in `store` to match `cluster`. Stores that were equal on two
    /// members stay equal.
    ///
    /// The names and client URLs in the store are kept. Until a member has published its
    /// attributes, other members may each have a different name and client URLs for it, or none.
    package static func match(_ cluster: Cluster, in store: V2Store) {
        let present = (try? self.cluster(in: store)) ?? Cluster()
        var cluster = cluster
        for member in present.members {
            cluster.setAttributes(
                name: member.name, clientURLs: member.clientURLs, of: member.id)
        }
        if present == cluster { return }
        for path in [Bytes(membersPath), Bytes(removedPath), versionPath] {
            // Missing in a store without such records.
            _ = try? store.delete(path, isDirectory: true, recursive: true, now: epoch)
        }
        write(cluster, to: store)
    }

    /// Creates the membership records of `cluster` in `store`, which must not contain any yet.
    private static func write(_ cluster: Cluster, to store: V2Store) {
        func create(_ path: Bytes, _ value: Bytes) {
            _ = try? store.create(
                path, isDirectory: false, value: value, unique: false, expiration: nil, now: epoch)
        }
        for member in cluster.members {
            create(raftAttributesPath(member.id), Bytes(member.raftAttributesJSON))
            // The name alone may be that of an initial member which has not started yet.
            if !member.clientURLs.isEmpty {
                create(attributesPath(member.id), Bytes(member.attributesJSON))
            }
        }
        for id in cluster.removed { create(removedPath(id), .empty) }
        if let version = cluster.version { create(versionPath, Bytes(version)) }
    }

    /// Whether the store contains keys of clients, or users and roles.
    static func hasKeys(_ store: V2Store) -> Bool {
        store.hasNodes(below: Bytes("/1")) || store.hasNodes(below: Bytes("/2"))
    }

    /// Returns whether the store was generated from the membership alone, in which case its index
    /// equals its number of records. A store that clients have used has a higher index, even if all
    /// their keys have been deleted.
    static func isMembershipOnly(_ store: V2Store) -> Bool {
        func records(in node: V2NodeView) -> UInt64 {
            node.isDirectory ? node.nodes.reduce(0) { $0 + records(in: $1) } : 1
        }
        let root = try? store.get(Bytes("/0"), recursive: true, sorted: false, now: epoch)
        return !hasKeys(store) && store.currentIndex == root.map { records(in: $0.node) } ?? 0
    }

    // MARK: reading

    private static let epoch = WallTime(unixNanoseconds: 0)

    /// Returns the membership in a saved store, without loading its keys.
    package static func cluster(in saved: LongBytes) throws -> Cluster {
        try cluster(in: V2Store(V2Image(restOf: saved)))
    }

    /// Returns the membership in a restored store.
    package static func cluster(in store: V2Store) throws(ClusterRecordError) -> Cluster {
        var members: [Member] = []
        for node in children(of: Bytes(membersPath), in: store, now: epoch) {
            var member = Member(id: try id(of: node), peerURLs: [])
            var hasRaftAttributes = false
            for attribute in node.nodes {
                let value = attribute.value ?? .empty
                do throws(MemberFormatError) {
                    if attribute.key.text.hasSuffix("/raftAttributes") {
                        try member.readRaftAttributes(value)
                        hasRaftAttributes = true
                    } else if attribute.key.text.hasSuffix("/attributes") {
                        try member.readAttributes(value)
                    }
                } catch {
                    throw ClusterRecordError(description: "\(attribute.key.text): \(error)")
                }
            }
            // Attributes published after a removal leave a directory without Raft attributes.
            if hasRaftAttributes { members.append(member) }
        }
        var removed: [MemberID] = []
        for node in children(of: Bytes(removedPath), in: store, now: epoch) {
            removed.append(try id(of: node))
        }
        let version = try? store.get(versionPath, recursive: false, sorted: false, now: epoch)
        return Cluster(members: members, removed: removed, version: version?.node.value?.text)
    }

    private static func children(of path: Bytes, in store: V2Store, now: WallTime)
        -> [V2NodeView]
    {
        // Missing in a store that has never contained a member.
        (try? store.get(path, recursive: true, sorted: true, now: now))?.node.nodes ?? []
    }

    private static func id(of node: V2NodeView) throws(ClusterRecordError) -> MemberID {
        let name = node.key.text.split(separator: "/").last ?? ""
        guard let id = UInt64(name, radix: 16) else {
            throw ClusterRecordError(description: "\(node.key.text): not a member ID")
        }
        return MemberID(id)
    }
}
