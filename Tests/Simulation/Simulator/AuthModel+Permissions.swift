//  The keys that a request of a simulated client reads and writes.

import EtcdAuth
import EtcdProto
import RuntimeCore

extension AuthModel {
    /// - Parameter keys: the current keys of a lease.
    static func neededPermissions(of kind: InternalRaftRequest.Kind, keys: (Int64) -> [Bytes])
        -> [NeededPermission]
    {
        switch kind {
        case .put(let request): neededPermissions(of: request, keys)
        case .deleteRange(let request): neededPermissions(of: request)
        case .range(let request): [neededPermission(request)]
        case .txn(let request): neededPermissions(of: request, keys)
        case .leaseRevoke(let request):
            keys(request.id).map {
                NeededPermission(access: .write, key: $0, end: .empty, isOfLease: true)
            }
        default: []
        }
    }

    static func neededPermission(_ request: RangeRequest) -> NeededPermission {
        NeededPermission(access: .read, key: request.key, end: request.rangeEnd)
    }

    static func neededPermissions(of request: TxnRequest, _ keys: (Int64) -> [Bytes])
        -> [NeededPermission]
    {
        var all = request.compare.map {
            NeededPermission(access: .read, key: $0.key, end: $0.rangeEnd)
        }
        for operation in request.success + request.failure {
            switch operation.request {
            case .range(let range): all.append(neededPermission(range))
            case .put(let put): all += neededPermissions(of: put, keys)
            case .deleteRange(let delete): all += neededPermissions(of: delete)
            default: preconditionFailure("the workload makes no such operation")
            }
        }
        return all
    }

    private static func neededPermissions(of request: PutRequest, _ keys: (Int64) -> [Bytes])
        -> [NeededPermission]
    {
        var all = [write(request.key)]
        if request.lease != 0 { all += keys(request.lease).map { write($0) } }
        if request.prevKV {
            all.append(NeededPermission(access: .read, key: request.key, end: .empty))
        }
        return all
    }

    private static func neededPermissions(of request: DeleteRangeRequest) -> [NeededPermission] {
        var all = [NeededPermission(access: .write, key: request.key, end: request.rangeEnd)]
        if request.prevKV {
            all.append(NeededPermission(access: .read, key: request.key, end: request.rangeEnd))
        }
        return all
    }

    private static func write(_ key: Bytes) -> NeededPermission {
        NeededPermission(access: .write, key: key, end: .empty)
    }
}
