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
    /// Only between members of this program; etcd ignores it.
    static let program = "X-Etcd-Swift"
}

/// The identity of the local member in peer requests.
struct PeerIdentity: Sendable {
    let localID: MemberID
    let clusterID: UInt64
    let localPeerURLs: [String]
    let serverVersion: SemanticVersion
    let minimumClusterVersion: String
    /// The version of this program, not of the release that it reports.
    let programVersion: String
    let v2Keys: @Sendable () -> V2KeysCopy
    var lineage: @Sendable () -> LineageID = { .unknown }

    /// The header by which other members recognise this program.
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

    /// Major and minor version, which decide on compatibility. Releases before 2.1 do not send
    /// their version; like etcd, assume 2.0.
    static func release(_ headers: HTTPHeaders, _ name: String) -> SemanticVersion? {
        SemanticVersion(headers.first(name: name) ?? "2.0.0")?.line
    }
}

enum PeerRejection {
    static let incompatibleVersion = "incompatible version"
    static let clusterIDMismatch = "cluster ID mismatch"
    /// Not in etcd.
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
