//  What this process has heard from its peers.

import RuntimeCore

/// The peers that call this process, or wait because of it. Callable from any thread.
package final class PeerContacts: Sendable {
    static let callersMax = 16

    private let recent = Locked<[String]>([])
    /// The peers that wait because their data conflicts with that of this serving member.
    let waiting = Locked<[PeerReport]>([])

    /// The peer URLs of the members that have recently connected to this process, as they report
    /// them. A member connects if its cluster has a member at this address.
    package var callers: [String] { recent.withLock { $0 } }

    package func noteCaller(_ urls: [String]) {
        recent.withLock { callers in
            for url in urls.prefix(Self.callersMax) where !callers.contains(url) {
                callers.append(url)
            }
            callers.removeFirst(max(0, callers.count - Self.callersMax))
        }
    }

    func forgetCallers() { recent.withLock { $0 = [] } }
}
