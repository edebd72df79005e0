//  Why a process serves no clients, as it tells its peers and `diagnose`.

import RuntimeCore

/// A process that waits keeps its client port closed, so that clients go to other members. It
/// reports on its peer port and on a local socket instead, and its peers pass that on.
package struct MemberWait: Sendable, Hashable {
    package enum Activity: String, Sendable {
        case forming, joining, repairing, starting, stopping
    }

    /// On the peer port and the local socket: `text`, or status 404 from a member that serves.
    package static let path = "/members/wait"
    /// On the client port: for each peer that waits, a line with its id in hexadecimal, a blank and
    /// `text`. It needs no login, because none is possible without a leader, and so has no reasons.
    package static let relayPath = "/members/waiting"

    package let activity: Activity
    /// `nil` while the process needs nobody.
    package let situation: Situation?
    /// As in its log; may be empty.
    package var reason: String

    package init(_ activity: Activity, situation: Situation?, reason: String = "") {
        self.activity = activity
        self.situation = situation
        self.reason = reason
    }

    /// One line: the activity, the situation or `-`, and the reason.
    package var text: String {
        "\(activity.rawValue) \(situation?.rawValue ?? "-") \(Self.printable(reason[...]))"
    }

    /// Returns `nil` for an unknown activity.
    package init?(text: Substring) {
        let words = text.split(separator: " ", maxSplits: 2)
        guard words.count >= 2, let activity = Activity(rawValue: String(words[0])) else {
            return nil
        }
        self.init(
            activity, situation: Situation(rawValue: String(words[1])),
            reason: Self.printable(words.dropFirst(2).first ?? ""))
    }

    private static func printable(_ text: Substring) -> String {
        String(text.prefix(2_000).map { $0.isNewline || $0.asciiValue ?? 32 < 32 ? " " : $0 })
    }

    /// Returns the path, in Linux's abstract name space, of the local socket of a process that
    /// listens at this client address or advertises it. It is visible in its network namespace
    /// only.
    package static func socketPath(host: String, port: Int) -> String {
        let isOwn = ["localhost", "0.0.0.0", "::", "::1", ""].contains(host)
        let address = Bytes("\(isOwn ? "127.0.0.1" : host.lowercased()) \(port)")
        return "\0etcd-swift-\(String(CRC32C.checksum(address), radix: 16))"
    }
}
