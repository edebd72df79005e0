//  The headers by which members identify themselves in every peer request, and how the receiver
//  checks them (Protocol/peer-and-disk.md 2.1).

import EtcdMembership
import NIOHTTP1
import Raft
import RuntimeCore

enum PeerHeader {
    // Spelled as in Go's HTTP library; names are case-insensitive.
    static let clusterID = "X-Etcd-Cluster-Id"
    static let from = "X-Server-From"
    static let version = "X-Server-Version"
    static let minimumVersion = "X-Min-Cluster-Version"
    static let to = "X-Raft-To"
    static let peerURLs = "X-Peerurls"
    /// Identifies a member that runs etcd-swift. etcd ignores this header.
    static let program = "X-Etcd-Swift"
    /// The cluster ID, if the sender has found that a client without a token may make the request.
    static let permitted: String = "X-Etcd-Swift-Permitted"
}

/// The identity of the local member in peer requests.
struct PeerIdentity: Sendable {
    let localID: MemberID
    let clusterID: UInt64
    let localPeerURLs: [String]
    let serverVersion: SemanticVersion
    let minimumClusterVersion: String
    /// The version of etcd-swift itself, as opposed to the etcd release in `serverVersion`.
    let programVersion: String
    let v2Keys: @Sendable () -> V2KeysCopy
    var lineage: @Sendable () -> LineageID = { .unknown }

    /// The value of the header `X-Etcd-Swift`, by which other members recognize etcd-swift. Its
    /// field `history` has the lineage ID.
    var program: String { "\(programVersion); \(v2Keys()); history=\(lineage().text)" }

    var clusterIDText: String { String(clusterID, radix: 16) }

    /// The headers of every request to a peer.
    func requestHeaders() -> HTTPHeaders {
        [
            PeerHeader.from: localID.description,
            PeerHeader.version: serverVersion.description,
            PeerHeader.minimumVersion: minimumClusterVersion,
            PeerHeader.clusterID: clusterIDText,
            PeerHeader.peerURLs: localPeerURLs.joined(separator: ","),
            PeerHeader.program: program,
        ]
    }

    /// Returns why the sender of `headers` is incompatible with this cluster or release, for the
    /// body of a 412 response; otherwise `nil`.
    func incompatibility(of headers: HTTPHeaders) -> String? {
        let version = Self.release(headers, PeerHeader.version)
        let minimum = Self.release(headers, PeerHeader.minimumVersion)
        guard let version, let minimum,
            let ownMinimum = SemanticVersion(minimumClusterVersion)?.line, version >= ownMinimum,
            minimum <= serverVersion.line
        else { return PeerRejection.incompatibleVersion }
        if headers.first(name: PeerHeader.clusterID) != clusterIDText {
            return PeerRejection.clusterIDMismatch
        }
        return hasOtherLineage(PeerProgram(headers)) ? PeerRejection.lineageMismatch : nil
    }

    func hasOtherLineage(_ peer: PeerProgram?) -> Bool {
        peer?.lineage?.differs(from: lineage()) ?? false
    }

    /// Returns the major and minor version in the header `name`, which decide compatibility.
    /// Releases before 2.1 do not send their version, so a missing header counts as 2.0, as in
    /// etcd.
    static func release(_ headers: HTTPHeaders, _ name: String) -> SemanticVersion? {
        SemanticVersion(headers.first(name: name) ?? "2.0.0")?.line
    }
}

/// The texts with which a member rejects the request of a peer. Senders compare them.
enum PeerRejection {
    static let incompatibleVersion = "incompatible version"
    static let clusterIDMismatch = "cluster ID mismatch"
    /// The sender has another lineage. etcd does not have this error.
    static let lineageMismatch = "history mismatch"
    static let removedMember = "removed member"
    static let receiverMismatch = "to field mismatch"
}

extension MemberID {
    /// Parses etcd's text format: hexadecimal without sign or prefix.
    init?(hexadecimal text: some StringProtocol) {
        guard let first = text.utf8.first, first != UInt8(ascii: "+"), first != UInt8(ascii: "-"),
            let value = UInt64(text, radix: 16)
        else { return nil }
        self.init(value)
    }
}
