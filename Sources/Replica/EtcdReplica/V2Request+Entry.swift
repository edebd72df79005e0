//  Encodes v2 requests as Raft entries, in formats that each release of etcd can apply.

import EtcdMembership
package import EtcdProto
package import RuntimeCore

// An entry can contain two requests. etcd up to 3.6 then applies the v2 request. Later releases do
// not know its field, and apply the other request. etcd-swift applies the last request.
extension V2Request {
    /// Returns the Raft entry for a change of the membership records, in a format that every
    /// release applies.
    ///
    /// - Parameter kind: the same change in the format that etcd reads from 3.5 on.
    package func entry(equalTo kind: InternalRaftRequest.Kind) -> Bytes { entry(.v2(self), kind) }

    /// Returns the Raft entry for a change of the v2 keys in a cluster whose version is below 3.6.
    /// While the cluster version is still undecided (none or 3.0), the entry also contains an empty
    /// read, which etcd 3.7 and later apply instead.
    package func entry(in clusterVersion: SemanticVersion?) -> Bytes {
        if clusterVersion?.settled == nil { return entry(.range(RangeRequest()), .v2(self)) }
        var data: [UInt8] = []
        data.reserveCapacity(96 + path.count + value.count)
        encode(into: &data)
        return Bytes(data)
    }

    private func entry(_ first: InternalRaftRequest.Kind, _ last: InternalRaftRequest.Kind) -> Bytes
    {
        var data: [UInt8] = []
        InternalRaftRequest(header: nil, kind: first).encode(into: &data)
        InternalRaftRequest(header: RequestHeader(id: id), kind: last).encode(into: &data)
        return Bytes(data)
    }
}
