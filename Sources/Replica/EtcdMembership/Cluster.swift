//  The members of a cluster and the rules for changing them. A value type: the apply role of every
//  member makes the same changes to its own copy.

package import Raft

/// Why a configuration change is rejected. The result is the same on every member, because it
/// depends only on applied state.
package enum MembershipError: Error, Sendable, Hashable {
    case removed(MemberID)
    case exists(MemberID)
    case unknown(MemberID)
    case peerURLExists
    case notLearner(MemberID)
    case tooManyLearners
}

/// The membership of a cluster: its members, the IDs of removed members, and the cluster version.
package struct Cluster: Sendable, Hashable {
    /// The members, sorted by ID. The IDs are unique, and none of them is in `removed`.
    package private(set) var members: [Member]
    /// The IDs of removed members, sorted. They cannot be added again.
    package private(set) var removed: [MemberID]
    /// The cluster version, such as `3.5.0`; `nil` until it is decided.
    package var version: String?

    package init(members: [Member] = [], removed: [MemberID] = [], version: String? = nil) {
        self.members = members.sorted { $0.id < $1.id }
        self.removed = removed.sorted()
        self.version = version
    }

    package func member(_ id: MemberID) -> Member? { members.first { $0.id == id } }
    package func isRemoved(_ id: MemberID) -> Bool { removed.contains(id) }

    /// Checks a change by etcd's rules (Protocol/peer-and-disk.md 3.1, last paragraph).
    ///
    /// - Parameter maxLearners: applies if the change does not have its own limit.
    package func validate(_ change: ConfChange, context: ConfChangeContext?, maxLearners: Int)
        throws(MembershipError)
    {
        if isRemoved(change.node) { throw .removed(change.node) }
        switch change.kind {
        case .addNode, .addLearnerNode:
            if let context, context.isPromotion {
                guard let current = member(change.node) else { throw .unknown(change.node) }
                if !current.isLearner { throw .notLearner(change.node) }
                return
            }
            if member(change.node) != nil { throw .exists(change.node) }
            try checkPeerURLs(context?.member.peerURLs ?? [], of: change.node)
            if change.kind == .addLearnerNode,
                members.filter(\.isLearner).count >= context?.maxLearners ?? maxLearners
            {
                throw .tooManyLearners
            }
        case .removeNode:
            if member(change.node) == nil { throw .unknown(change.node) }
        case .updateNode:
            if member(change.node) == nil { throw .unknown(change.node) }
            try checkPeerURLs(context?.member.peerURLs ?? [], of: change.node)
        }
    }

    /// Adds a member. Its ID must be neither in use nor removed, which `validate` checks.
    package mutating func add(_ member: Member) {
        precondition(self.member(member.id) == nil && !isRemoved(member.id))
        let position = members.firstIndex { $0.id > member.id } ?? members.endIndex
        members.insert(member, at: position)
    }

    package mutating func promote(_ id: MemberID) { edit(id) { $0.isLearner = false } }

    /// Removes a member, and records its ID so that it is never added again.
    package mutating func remove(_ id: MemberID) {
        members.removeAll { $0.id == id }
        if !isRemoved(id) {
            removed.append(id)
            removed.sort()
        }
    }

    package mutating func setPeerURLs(_ urls: [String], of id: MemberID) {
        edit(id) { $0.peerURLs = urls }
    }

    /// Applies the attributes that a member has published. Ignores an unknown member, which may
    /// have been removed in the meantime.
    package mutating func setAttributes(name: String, clientURLs: [String], of id: MemberID) {
        edit(id) {
            $0.name = name
            $0.clientURLs = clientURLs
        }
    }

    private mutating func edit(_ id: MemberID, _ body: (inout Member) -> Void) {
        guard let position = members.firstIndex(where: { $0.id == id }) else { return }
        body(&members[position])
    }

    private func checkPeerURLs(_ urls: [String], of id: MemberID) throws(MembershipError) {
        let taken = members.filter { $0.id != id }.flatMap(\.peerURLs)
        if urls.contains(where: taken.contains) { throw .peerURLExists }
    }
}
