//  The objects that v3 requests and responses name: keys, users, roles, leases and members.

import EtcdProto
import EtcdRequestDispatch
import RuntimeCore

extension AuditRecord {
    mutating func describe(_ request: some ProtobufMessage) {
        isRenewal = request is LeaseKeepAliveRequest
        if let txn = request as? TxnRequest { return setKeys(of: txn, nil) }
        keys = NamedKeys.all(in: request)
        switch request {
        case let put as PutRequest: setLease(put.lease)
        case is RangeRequest, is DeleteRangeRequest: break
        case let compaction as CompactionRequest: set("revision", "\(compaction.revision)")
        case let watch as WatchRequest: describe(watch: watch)
        case let grant as LeaseGrantRequest: setLease(grant.id)
        case let revoke as LeaseRevokeRequest: setLease(revoke.id)
        case let renewal as LeaseKeepAliveRequest: setLease(renewal.id)
        case let query as LeaseTimeToLiveRequest: setLease(query.id)
        case let lock as LockRequest: setLease(lock.lease)
        case let campaign as CampaignRequest: setLease(campaign.lease)
        case let query as LeaderRequest: keys = [NamedKeys(query.name)]
        case let proclaim as ProclaimRequest: keys = [NamedKeys(proclaim.leader?.key ?? .empty)]
        case let resign as ResignRequest: keys = [NamedKeys(resign.leader?.key ?? .empty)]
        default:
            describe(auth: request)
            describe(cluster: request)
        }
    }

    mutating func describe(response: some ProtobufMessage) {
        switch response {
        case let put as PutResponse: setRevision(put.header)
        case let delete as DeleteRangeResponse:
            set("deleted", "\(delete.deleted)")
            setRevision(delete.header)
        case let grant as LeaseGrantResponse: setLease(grant.id)
        case let renewal as LeaseKeepAliveResponse where renewal.ttl <= 0:
            // The record may already be that of a later keep-alive.
            let lease = Bytes(LeaseText.text(renewal.id))
            guard details.contains(where: { $0.value == lease }) else { return }
            isRenewal = false
            set("error", "lease not found")
        case let revoke as LeaseRevokeResponse: setRevision(revoke.header)
        case let add as MemberAddResponse: setMember(add.member?.id ?? 0)
        default: break
        }
    }

    /// Records the keys of the operations that were executed according to `response`. Without a
    /// response, records the keys of both branches.
    mutating func setKeys(of txn: TxnRequest, _ response: TxnResponse?) {
        keys = []
        readKeys = []
        addKeys(of: txn, response)
    }

    /// Moves the keys of the denied operations to the front, because the audit log may list only
    /// the first keys of a request.
    mutating func listFirst(denied operations: [RequestOp]) {
        var denied = self
        denied.setKeys(of: TxnRequest(success: operations), nil)
        let writes = Set(denied.keys)
        let reads = Set(denied.readKeys)
        keys = keys.filter(writes.contains) + keys.filter { !writes.contains($0) }
        let first = readKeys.filter(reads.contains)
        readKeys = first + readKeys.filter { !reads.contains($0) }
        deniedReadKeys = first.count
    }

    /// Records the revision, which identifies all changes of a request even if not all its keys are
    /// listed.
    mutating func setRevision(_ header: ResponseHeader?) {
        if let header { set("revision", "\(header.revision)") }
    }

    private mutating func addKeys(of txn: TxnRequest, _ response: TxnResponse?) {
        let executed = response.map { $0.succeeded ? txn.success : txn.failure }
        for (position, operation) in (executed ?? txn.success + txn.failure).enumerated() {
            switch operation.request {
            case .range(let range): readKeys.append(NamedKeys(range.key, rangeEnd: range.rangeEnd))
            case .put(let put): keys.append(NamedKeys(put.key))
            case .deleteRange(let range):
                keys.append(NamedKeys(range.key, rangeEnd: range.rangeEnd))
            case .txn(let inner):
                let result = response?.responses.dropFirst(position).first?.response
                if case .txn(let innerResponse)? = result {
                    addKeys(of: inner, innerResponse)
                } else {
                    addKeys(of: inner, nil)
                }
            case nil: break
            }
        }
        readKeys += txn.compare.map { NamedKeys($0.key, rangeEnd: $0.rangeEnd) }
    }

    private mutating func describe(watch: WatchRequest) {
        switch watch.request {
        case .create(let create):
            keys = [NamedKeys(create.key, rangeEnd: create.rangeEnd)]
            set("action", "create")
        case .cancel: set("action", "cancel")
        case .progress: set("action", "progress")
        case nil: break
        }
    }

    private mutating func describe(auth request: some ProtobufMessage) {
        switch request {
        case let login as AuthenticateRequest:
            user = login.name
            isUserClaimed = true
            set("target_user", login.name)
        case let add as AuthUserAddRequest: set("target_user", add.name)
        case let get as AuthUserGetRequest: set("target_user", get.name)
        case let delete as AuthUserDeleteRequest: set("target_user", delete.name)
        case let change as AuthUserChangePasswordRequest: set("target_user", change.name)
        case let grant as AuthUserGrantRoleRequest:
            set("target_user", grant.user)
            set("role", grant.role)
        case let revoke as AuthUserRevokeRoleRequest:
            set("target_user", revoke.name)
            set("role", revoke.role)
        case let add as AuthRoleAddRequest: set("role", add.name)
        case let get as AuthRoleGetRequest: set("role", get.role)
        case let delete as AuthRoleDeleteRequest: set("role", delete.role)
        case let grant as AuthRoleGrantPermissionRequest:
            set("role", grant.name)
            guard let permission = grant.perm else { break }
            keys = [NamedKeys(permission.key, rangeEnd: permission.rangeEnd)]
            set("permission", permission.permType.name)
        case let revoke as AuthRoleRevokePermissionRequest:
            set("role", revoke.role)
            keys = [NamedKeys(revoke.key, rangeEnd: revoke.rangeEnd)]
        default: break
        }
    }

    private mutating func describe(cluster request: some ProtobufMessage) {
        switch request {
        case let add as MemberAddRequest: set("peer_urls", add.peerURLs.joined(separator: ","))
        case let update as MemberUpdateRequest:
            setMember(update.id)
            set("peer_urls", update.peerURLs.joined(separator: ","))
        case let remove as MemberRemoveRequest: setMember(remove.id)
        case let promote as MemberPromoteRequest: setMember(promote.id)
        case let move as MoveLeaderRequest: setMember(move.targetID)
        case let alarm as AlarmRequest:
            isWrite = alarm.action != .get
            set("action", alarm.action.name)
            set("alarm", alarm.alarm.name)
            setMember(alarm.memberID)
        case let downgrade as DowngradeRequest:
            set("action", downgrade.action.name)
            set("version", downgrade.version)
        default: break
        }
    }

    /// Records a lease ID in hexadecimal, as `etcdctl` prints it.
    private mutating func setLease(_ id: Int64) {
        if id != 0 { set("lease", LeaseText.text(id)) }
    }

    private mutating func setMember(_ id: UInt64) {
        if id != 0 { set("member", String(id, radix: 16)) }
    }
}
