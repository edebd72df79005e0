//  The results of v3 requests, as complete response messages that the API handlers only have to
//  encode.

package import EtcdProto

/// The response to a v3 request. The enum is `indirect`, so that the queues on the way to the
/// client copy a reference and not a whole response.
package indirect enum V3Result: Sendable {
    case range(RangeResponse)
    case put(PutResponse)
    case deleteRange(DeleteRangeResponse)
    case txn(TxnResponse)
    case compaction(CompactionResponse)
    case leaseGrant(LeaseGrantResponse)
    case leaseRevoke(LeaseRevokeResponse)
    /// A lease checkpoint was applied. It has no response message.
    case leaseCheckpoint
    case alarm(AlarmResponse)
    case hashKV(HashKVResponse)
    case hash(HashResponse)
    case defragment(DefragmentResponse)
    case downgrade(DowngradeResponse)
    case auth(AuthResult)
}

/// Responses of the Auth service.
package enum AuthResult: Sendable {
    case enable(AuthEnableResponse)
    case disable(AuthDisableResponse)
    case status(AuthStatusResponse)
    case authenticate(AuthenticateResponse)
    case userAdd(AuthUserAddResponse)
    case userGet(AuthUserGetResponse)
    case userList(AuthUserListResponse)
    case userDelete(AuthUserDeleteResponse)
    case userChangePassword(AuthUserChangePasswordResponse)
    case userGrantRole(AuthUserGrantRoleResponse)
    case userRevokeRole(AuthUserRevokeRoleResponse)
    case roleAdd(AuthRoleAddResponse)
    case roleGet(AuthRoleGetResponse)
    case roleList(AuthRoleListResponse)
    case roleDelete(AuthRoleDeleteResponse)
    case roleGrantPermission(AuthRoleGrantPermissionResponse)
    case roleRevokePermission(AuthRoleRevokePermissionResponse)
}
