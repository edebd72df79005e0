//  Checks the permissions that a request needs (Protocol/grpc-v3.md 11): before the request is
//  served or proposed, and again when it is applied.

package import EtcdAuth
package import EtcdLease
package import EtcdProto
package import RuntimeCore

/// Checks whether one user, `info`, has the permissions that a request needs.
package struct PermissionChecks {
    package let auth: AuthStore
    let lessor: Lessor
    package let info: AuthInfo

    package init(auth: AuthStore, lessor: Lessor, info: AuthInfo) {
        self.auth = auth
        self.lessor = lessor
        self.info = info
    }

    /// The most denied operations that are collected for one transaction, which is more than an
    /// audit record lists. The limit bounds the work for puts with a lease that has many keys.
    private static let deniedOperationsMax = 32

    /// Returns the error with which the apply role rejects this request; `nil` if it is permitted.
    package func rejection(of kind: InternalRaftRequest.Kind, in release: SemanticVersion)
        -> AuthError?
    {
        switch kind {
        case .put(let request): rejection(of: request)
        case .range(let request): rejection(of: request)
        case .deleteRange(let request): rejection(of: request)
        case .txn(let request): rejection(of: request)
        case .leaseRevoke(let request): writeError(toLease: request.id)
        // The status changes nothing, so members of different releases may decide differently.
        case .authStatus where release >= .etcd37: nil
        case .authEnable, .authDisable, .authStatus, .authUserAdd, .authUserDelete,
            .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole, .authUserList,
            .authRoleAdd, .authRoleDelete, .authRoleList, .authRoleGrantPermission,
            .authRoleRevokePermission:
            auth.adminPermissionError(info)
        case .authUserGet(let request) where !request.name.isExactly(info.username):
            auth.adminPermissionError(info)
        case .authRoleGet(let request) where !auth.hasRole(info.username, request.role):
            auth.adminPermissionError(info)
        default: nil
        }
    }

    package func rejection(of request: RangeRequest) -> AuthError? {
        auth.rejection(info, .read, request.key, request.rangeEnd)
    }

    func rejection(of request: PutRequest) -> AuthError? {
        var leases: Set<Int64> = []
        return rejection(of: request, &leases)
    }

    /// Returns an error if the put is not permitted.
    ///
    /// - Parameter leases: the leases that were already found permitted. Each is checked only once,
    ///   because a lease may have many keys, and a transaction many puts with the same lease.
    private func rejection(of request: PutRequest, _ leases: inout Set<Int64>) -> AuthError? {
        if let rejection = auth.rejection(info, .write, request.key, .empty) { return rejection }
        if request.lease != 0, !leases.contains(request.lease) {
            if let rejection = writeError(toLease: request.lease) { return rejection }
            leases.insert(request.lease)
        }
        return request.prevKV ? auth.rejection(info, .read, request.key, .empty) : nil
    }

    func rejection(of request: DeleteRangeRequest) -> AuthError? {
        if let rejection = auth.rejection(info, .write, request.key, request.rangeEnd) {
            return rejection
        }
        return request.prevKV ? auth.rejection(info, .read, request.key, request.rangeEnd) : nil
    }

    /// Returns an error if any comparison or operation is not permitted. Both branches are checked,
    /// no matter which one will be executed.
    package func rejection(of request: TxnRequest) -> AuthError? {
        var leases: Set<Int64> = []
        return rejection(of: request, &leases)
    }

    private func rejection(of request: TxnRequest, _ leases: inout Set<Int64>) -> AuthError? {
        for compare in request.compare {
            if let rejection = auth.rejection(info, .read, compare.key, compare.rangeEnd) {
                return rejection
            }
        }
        for operation in request.success + request.failure {
            if let rejection = rejection(of: operation, &leases) { return rejection }
        }
        return nil
    }

    private func rejection(of operation: RequestOp, _ leases: inout Set<Int64>) -> AuthError? {
        switch operation.request {
        case .range(let range): rejection(of: range)
        case .put(let put): rejection(of: put, &leases)
        case .deleteRange(let delete): rejection(of: delete)
        case .txn(let txn): rejection(of: txn, &leases)
        case nil: nil
        }
    }

    package func addDeniedOperations(
        of request: TxnRequest, to denied: inout [RequestOp], _ leases: inout Set<Int64>
    ) {
        let comparisons = request.compare.map {
            RequestOp(request: .range(RangeRequest(key: $0.key, rangeEnd: $0.rangeEnd)))
        }
        for operation in request.success + request.failure + comparisons
        where denied.count < Self.deniedOperationsMax {
            if case .txn(let inner)? = operation.request {
                addDeniedOperations(of: inner, to: &denied, &leases)
            } else if rejection(of: operation, &leases) != nil {
                denied.append(operation)
            }
        }
    }

    /// Returns an error unless the caller may write all keys of the lease. Using or revoking a
    /// lease requires that, because the end of a lease deletes its keys. As in etcd, an
    /// administrator is permitted at any auth revision.
    package func writeError(toLease lease: Int64) -> AuthError? {
        if auth.adminPermissionError(info) == nil { return nil }
        return rejection(.write, ofKeys: lessor.unorderedKeys(of: lease))
    }

    package func readError(ofLease lease: Int64) -> AuthError? {
        if auth.adminPermissionError(info) == nil { return nil }
        return rejection(.read, ofKeys: lessor.unorderedKeys(of: lease))
    }

    package func rejection(_ access: KeyAccess, ofKeys keys: some Sequence<Bytes>) -> AuthError? {
        for key in keys {
            if let rejection = auth.rejection(info, access, key, .empty) { return rejection }
        }
        return nil
    }
}
