//  Recognizes the v3 requests on which releases of etcd disagree (ApplyHistory.md).

package import EtcdAuth
import EtcdLease
package import EtcdProto
package import RuntimeCore

/// Finds the disputed rule under which a request falls, given the state before the request. A
/// member runs this check before it proposes a request, and again when it applies one. Callable
/// from any thread.
package struct DisputeCheck {
    /// A rule, and etcd's error for the request. The error is `nil` if the request is valid.
    package typealias Dispute = (rule: DisputedRule, error: ServerError?)

    private let v3: V3ReadState
    private let sender: AuthInfo

    package init(_ v3: V3ReadState, sender: AuthInfo) {
        self.v3 = v3
        self.sender = sender
    }

    private var permissions: PermissionChecks {
        PermissionChecks(auth: v3.auth, lessor: v3.lessor, info: sender)
    }

    /// Returns `nil` if all releases agree. Does not check the revisions of a transaction's ranges.
    ///
    /// - Parameter denial: the result of `PermissionChecks` for the request.
    package func dispute(of kind: InternalRaftRequest.Kind, denial: AuthError?) -> Dispute? {
        if let denial { return rule(ofDenied: kind).map { ($0, .auth(denial)) } }
        if v3.alarms.hasHadBothKinds, let dispute = dispute(afterBothAlarms: kind) {
            return dispute
        }
        switch kind {
        case .txn(let request): return dispute(of: request)
        case .leaseGrant(let request) where request.ttl > Lessor.ttlSecondsMax:
            return (.longLease, .leaseTTLTooLarge)
        case .leaseRevoke(let request)
        where v3.auth.isEnabled && sender.revision < v3.auth.revision:
            return permissions.rejection(.write, ofKeys: v3.lessor.unorderedKeys(of: request.id))
                .map { (.staleRevocation, .auth($0)) }
        case .alarm(let request)
        where request.action == .activate && ![.nospace, .corrupt].contains(request.alarm):
            return (.unknownAlarm, nil)
        case .authRoleGrantPermission(let request):
            guard let permission = request.perm else {
                return (.emptyPermission, .auth(.permissionNotGiven))
            }
            return AuthStore.holdsKeys(permission)
                ? nil : (.emptyPermission, .auth(.invalidManagement))
        case .authRoleAdd(let request):
            return AuthStore.rejection(ofName: request.name, ifEmpty: .roleEmpty)
                .map { (.invalidName, .auth($0)) }
        case .authUserAdd(let request) where !request.name.isEmpty:
            return AuthStore.rejection(ofName: request.name, ifEmpty: .userEmpty)
                .map { (.invalidName, .auth($0)) }
        case .authUserChangePassword(let request): return dispute(of: request)
        default: return nil
        }
    }

    /// Returns the rule for an error that only the execution of a request shows.
    static func rule(of kind: InternalRaftRequest.Kind, failedWith error: ServerError)
        -> DisputedRule?
    {
        switch (kind, error) {
        case (.txn, .compacted), (.txn, .futureRevision): .transactionRange
        case (.authUserAdd, .auth(.noPasswordUser)),
            (.authUserChangePassword, .auth(.noPasswordUser)):
            .invalidPassword
        default: nil
        }
    }

    // MARK: Denied requests

    private func rule(ofDenied kind: InternalRaftRequest.Kind) -> DisputedRule? {
        if case .txn(let request) = kind, passesOldestChecks(request) {
            var writes = request
            writes.success.removeAll(where: \.isRange)
            writes.failure.removeAll(where: \.isRange)
            if permissions.rejection(of: writes) == nil { return .transactionRange }
            if !v3.alarms.isAnyActive { return .transactionPermission }
        }
        guard v3.alarms.isAnyActive else { return nil }
        switch kind {
        case .deleteRange, .txn, .leaseRevoke: return .deniedWriteDuringAlarm
        case .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword,
            .authUserGrantRole, .authUserRevokeRole, .authRoleAdd, .authRoleDelete,
            .authRoleGrantPermission, .authRoleRevokePermission:
            return .deniedAuthChangeDuringAlarm
        default: return nil
        }
    }

    /// Returns whether a transaction passes the permission checks that every member of every
    /// release makes: those of the comparisons, the deletes and the keys of the puts at its top
    /// level.
    package func passesOldestChecks(_ request: TxnRequest) -> Bool {
        let checked = (request.success + request.failure).compactMap { operation -> RequestOp? in
            switch operation.request {
            case .put(let put): RequestOp(request: .put(PutRequest(key: put.key)))
            case .deleteRange: operation
            case .range, .txn, nil: nil
            }
        }
        return permissions.rejection(of: TxnRequest(compare: request.compare, success: checked))
            == nil
    }

    // MARK: Permitted requests

    private func dispute(afterBothAlarms kind: InternalRaftRequest.Kind) -> Dispute? {
        let isCorrupt = v3.alarms.isCorrupt
        let error: ServerError = isCorrupt ? .corrupt : .databaseSpaceExceeded
        switch kind {
        case .put: return (.writeAfterBothAlarms, error)
        case .txn(let request) where isCorrupt || BackendQuota.hasOuterPut(request):
            return (.writeAfterBothAlarms, error)
        case .deleteRange where isCorrupt, .compaction where isCorrupt:
            return (.writeAfterBothAlarms, error)
        case .leaseRevoke where isCorrupt, .leaseGrant: return (.leaseAfterBothAlarms, error)
        default: return nil
        }
    }

    private func dispute(of request: TxnRequest) -> Dispute? {
        if !BackendQuota.hasOuterPut(request), BackendQuota.cost(request) > 0,
            v3.alarms.isOutOfSpace
        {
            return (.nestedPutWithoutSpace, .databaseSpaceExceeded)
        }
        let traits = TxnTraits(request)
        if traits.hasUnknownSortTarget { return (.unknownSortTarget, .invalidSortOption) }
        if traits.keepsPartOfDeletedKey { return (.putOfDeletedKey, .duplicateKey) }
        if traits.hasEmptyRange, v3.auth.adminPermissionError(sender) != nil {
            return (.emptyRange, nil)
        }
        return nil
    }

    private func dispute(of request: AuthUserChangePasswordRequest) -> Dispute? {
        guard let user = v3.auth.user(request.name) else { return nil }
        if user.options?.noPassword != true, PasswordHash.decode(request.hashedPassword) == nil {
            return (.invalidPassword, .auth(.noPasswordUser))
        }
        return user.options == nil ? (.passwordOfOldUser, nil) : nil
    }
}

/// What a transaction contains in any branch, at any depth.
package struct TxnTraits {
    package private(set) var isNested = false
    package private(set) var hasPutWithLease = false
    package private(set) var hasRangeRevision = false
    /// The key of one of the puts, and one of the deletes.
    package private(set) var sample: (putKey: Bytes?, delete: DeleteRangeRequest?)
    private(set) var hasUnknownSortTarget = false
    /// Whether the end of a key range is not after its start.
    private(set) var hasEmptyRange = false
    /// Whether a put with `ignore_value` or `ignore_lease` follows a delete of all keys from some
    /// key on, including its own. etcd's check for duplicate keys overlooks such deletes.
    private(set) var keepsPartOfDeletedKey = false

    package init(_ request: TxnRequest) { add(request, deletedFrom: nil) }

    /// Returns the lowest key from which all keys may be deleted after the transaction.
    ///
    /// - Parameter deletedFrom: the same before the transaction.
    @discardableResult
    private mutating func add(_ request: TxnRequest, deletedFrom: Bytes?) -> Bytes? {
        for compare in request.compare { addRange(compare.key, compare.rangeEnd) }
        let success = add(request.success, deletedFrom: deletedFrom)
        guard let failure = add(request.failure, deletedFrom: deletedFrom) else { return success }
        return min(failure, success ?? failure)
    }

    private mutating func add(_ branch: [RequestOp], deletedFrom: Bytes?) -> Bytes? {
        var deletedFrom = deletedFrom
        for operation in branch {
            switch operation.request {
            case .range(let range):
                addRange(range.key, range.rangeEnd)
                if range.revision != 0 { hasRangeRevision = true }
                if !range.sortTarget.isKnown { hasUnknownSortTarget = true }
            case .put(let put):
                sample.putKey = put.key
                if put.lease != 0 { hasPutWithLease = true }
                if put.ignoreValue || put.ignoreLease, let deletedFrom, deletedFrom <= put.key {
                    keepsPartOfDeletedKey = true
                }
            case .deleteRange(let delete):
                sample.delete = delete
                addRange(delete.key, delete.rangeEnd)
                if Self.isUnbounded(delete.rangeEnd) {
                    deletedFrom = min(delete.key, deletedFrom ?? delete.key)
                }
            case .txn(let inner):
                isNested = true
                deletedFrom = add(inner, deletedFrom: deletedFrom)
            case nil: break
            }
        }
        return deletedFrom
    }

    private mutating func addRange(_ key: Bytes, _ end: Bytes) {
        if !end.isEmpty, !Self.isUnbounded(end), end <= key { hasEmptyRange = true }
    }

    private static func isUnbounded(_ end: Bytes) -> Bool { end.count == 1 && end[0] == 0 }
}

extension RequestOp {
    package var isRange: Bool { if case .range = request { true } else { false } }
}
