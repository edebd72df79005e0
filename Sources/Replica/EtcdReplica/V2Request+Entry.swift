//  The log entries of v2 requests, in forms that the releases of etcd can apply.

import EtcdMembership
package import EtcdProto
package import RuntimeCore

// Of an entry with two requests, etcd up to 3.6 applies the v2 request, later releases do not know
// its field and apply the other one, and this program applies the last one.
extension V2Request {
    /// Returns the log entry for a change of the membership records, which every release applies.
    ///
    /// - Parameter kind: the same change in the form that etcd reads from 3.5 on.
    package func entry(equalTo kind: InternalRaftRequest.Kind) -> Bytes { entry(.v2(self), kind) }

    /// Returns the log entry for a change of the v2 keys in a cluster whose version is below 3.6.
    /// Until that version names a release, the entry is an empty read for etcd from 3.7 on.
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
