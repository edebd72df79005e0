//  Why a process serves no clients, as it tells its peers and `diagnose`.

import RuntimeCore

/// What a process that serves no clients is doing, and why it waits. Such a process keeps its
/// client port closed, so that clients go to other members. It reports this value on its peer port
/// and on a local socket instead, and its peers pass it on.
package struct MemberWait: Sendable, Hashable {
    package enum Activity: String, Sendable {
        case forming, joining, repairing, starting, stopping
    }

    /// What the peers have shown to a member in the situation `noMajority`, if they do run.
    package enum Cause: String, Sendable {
        case otherCluster = "other-cluster"
        /// Some members have data, and others are empty.
        case partlyEmpty = "partly-empty"
    }

    /// The HTTP path on the peer port and the local socket. The response is `text`, or status 404
    /// from a member that serves.
    package static let path = "/members/wait"
    /// The HTTP path on the client port of a peer. The response has a line for each waiting member:
    /// its ID in hexadecimal, a space, and `text`. The request needs no authentication, because
    /// authentication is impossible without a leader. Since anyone can read the response, it omits
    /// each member's `reason` and `cause`.
    package static let relayPath = "/members/waiting"

    package let activity: Activity
    /// Why the process needs an operator or other members; `nil` if it proceeds by itself.
    package let situation: Situation?
    /// The field `reason` of the process's log message; may be empty.
    package var reason: String
    package let cause: Cause?

    package init(
        _ activity: Activity, situation: Situation?, reason: String = "", cause: Cause? = nil
    ) {
        self.cause = cause
        self.activity = activity
        self.situation = situation
        self.reason = reason
    }

    /// A line with the activity, the situation or `-`, and the reason. A cause is in a second line.
    package var text: String {
        "\(activity.rawValue) \(situation?.rawValue ?? "-") \(Self.printable(reason[...]))"
            + (cause.map { "\n\($0.rawValue)" } ?? "")
    }

    /// Returns `nil` for an unknown activity.
    package init?(text: Substring) {
        let lines = text.split(separator: "\n")
        let words = lines.first?.split(separator: " ", maxSplits: 2) ?? []
        guard words.count >= 2, let activity = Activity(rawValue: String(words[0])) else {
            return nil
        }
        self.init(
            activity, situation: Situation(rawValue: String(words[1])),
            reason: Self.printable(words.dropFirst(2).first ?? ""),
            cause: lines.dropFirst().first.flatMap { Cause(rawValue: String($0)) })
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
