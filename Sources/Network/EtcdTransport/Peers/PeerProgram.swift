//  The program that another member runs, etcd or etcd-swift, as its headers report it. Only
//  etcd-swift keeps the v2 keys in clusters of version 3.6 or later, and only it reports a lineage.

package import EtcdMembership
package import NIOHTTP1
package import Raft
package import RuntimeCore

/// The state of a member's copy of the v2 keys.
package struct V2KeysCopy: Sendable, Hashable, CustomStringConvertible {
    /// The index of the last Raft log entry with a v2 request that the copy contains.
    package let lastChange: LogIndex
    /// Whether the copy contains every request.
    package let isCurrent: Bool

    package init(lastChange: LogIndex, isCurrent: Bool) {
        self.lastChange = lastChange
        self.isCurrent = isCurrent
    }

    package var description: String { "v2=\(lastChange); current=\(isCurrent ? 1 : 0)" }
}

/// What the headers of a peer report about its program.
package struct PeerProgram: Sendable, Hashable {
    /// The etcd release that the peer reports, if any.
    package let release: SemanticVersion?
    /// The state of the peer's v2 keys; `nil` if the peer runs etcd.
    package let v2Keys: V2KeysCopy?
    /// The peer's lineage; `nil` if the peer runs etcd.
    package let lineage: LineageID?

    /// Parses the headers of a peer's request or response.
    ///
    /// - Parameter release: the release to use if the headers do not contain one.
    package init(_ headers: HTTPHeaders, release: SemanticVersion? = nil) {
        self.release =
            headers.first(name: PeerHeader.version).flatMap { SemanticVersion($0) } ?? release
        var values: [Substring: UInt64] = [:]
        var lineage: LineageID?
        for part in (headers.first(name: PeerHeader.program) ?? "").split(separator: ";") {
            let pair = part.drop { $0 == " " }.split(separator: "=", maxSplits: 1)
            guard pair.count == 2 else { continue }
            values[pair[0]] = UInt64(pair[1])
            if pair[0] == "history" { lineage = LineageID(text: pair[1]) }
        }
        v2Keys = values["v2"].map {
            V2KeysCopy(lastChange: LogIndex($0), isCurrent: values["current"] == 1)
        }
        self.lineage = lineage
    }
}

/// The program that a peer has reported last. Callable from any thread.
final class ObservedProgram: Sendable {
    private let program = Locked<PeerProgram?>(nil)

    /// `nil` until the peer has been connected.
    var last: PeerProgram? { program.withLock { $0 } }
    func store(_ new: PeerProgram) { program.withLock { $0 = new } }
}
