//  Finds out whether members that do not respond at their client URLs wait at startup, and why.

import EtcdClient
import EtcdConfig
package import EtcdDataDirectory
import EtcdHTTPClient
import EtcdNet
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// Asks why members wait at startup. Needs no authentication.
///
/// There are three sources: the local socket of a member on this machine, the member's peer port if
/// it has no TLS, and the members that are serving. Only the first two give the detailed reason.
struct WaitSurvey: Sendable {
    /// The timeout is short, because a member that is down has already delayed the command once.
    private static let timeout = TimeAmount.seconds(1)

    private let settings: ClientSettings
    private let pages: ClientPages

    init(_ settings: ClientSettings, pages: ClientPages) {
        self.settings = settings
        self.pages = pages
    }

    /// Adds the members that wait to `found`.
    ///
    /// - Parameter silent: the endpoints of the command line that have not responded.
    /// - Returns: those of these endpoints at which a member waits.
    func measure(silent: [String], _ found: inout Measurements) async -> [String] {
        let absent = found.members.filter { $0.status == nil }
        if absent.isEmpty, silent.isEmpty, found.hasAllMembers { return [] }
        var relayed = await relayed(by: found.responding.map(\.endpoint))
        let direct = await concurrently(absent) { member -> MemberWait? in
            if let wait = await ask(member.peerURLs) { return wait }
            for url in member.clientURLs {
                if let wait = await Self.askLocally(url) { return wait }
            }
            return nil
        }
        for (member, wait) in zip(absent, direct) {
            guard let place = found.members.firstIndex(where: { $0.id == member.id }) else {
                continue
            }
            found.members[place].wait = wait ?? relayed[member.id]
        }
        for member in found.members { relayed[member.id] = nil }
        let listed = absent.flatMap(\.clientURLs)
        let unlisted = silent.filter { !listed.contains(settings.origin($0)) }
        let local = await concurrently(unlisted) {
            await Self.askLocally(settings.origin($0))
        }
        for case (let endpoint, let wait?) in zip(unlisted, local) {
            // Peers may report the same member without its client URL. Match it by its state, so
            // that it is not listed twice.
            func isSame(_ other: MemberWait?) -> Bool {
                other?.activity == wait.activity && other?.situation == wait.situation
            }
            if let place = found.members.firstIndex(where: { !$0.hasStarted && isSame($0.wait) }) {
                found.members[place].name = endpoint
                found.members[place].wait = wait
                continue
            }
            if let id = relayed.first(where: { isSame($0.value) })?.key { relayed[id] = nil }
            found.waiting.append((endpoint, wait))
        }
        found.waiting += relayed.sorted { $0.key < $1.key }.map {
            ("member \(String($0.key, radix: 16))", $0.value)
        }
        return zip(unlisted, local).filter { $1 != nil }.map(\.0)
    }

    /// Asks the local socket of the member with this client URL why the member waits.
    ///
    /// A local process may advertise the URL of another machine. The response is therefore accepted
    /// only if the URL has an address of this machine, which is tested by binding to it.
    static func askLocally(_ origin: String) async -> MemberWait? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        guard let url = try? ConfigURL(origin), !url.scheme.isUnix,
            let response = await LocalSocket(url, trustsPort: true)
                .get(MemberWait.path, timeout: Self.timeout, on: loop),
            response.status == 200,
            let address = HostAddresses.resolve(url.host).first,
            let bound = try? await DatagramBootstrap(group: loop)
                .bind(to: SocketAddress(ipAddress: address, port: 0)).get()
        else { return nil }
        bound.close(promise: nil)
        return MemberWait(text: String(buffer: response.body)[...])
    }

    /// Asks the origins in order why their member waits, and returns the first response. Skips
    /// origins with TLS, because this client presents no certificate.
    private func ask(_ origins: [String]) async -> MemberWait? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let client = HTTPClient(loops: loop, tls: nil)
        defer { client.shutdown() }
        for origin in origins where !TLSRequirement.isSecure(origin) {
            let response = try? await client.execute(
                HTTPClientRequest(origin: origin, target: MemberWait.path), on: loop,
                timeout: Self.timeout, maximumBody: 16 << 10
            ).get()
            guard let response, response.status == 200 else { continue }
            return MemberWait(text: String(buffer: response.body)[...])
        }
        return nil
    }

    /// Asks the members at these endpoints which of their peers wait. Returns the waits by member
    /// ID.
    private func relayed(by endpoints: [String]) async -> [UInt64: MemberWait] {
        var waits: [UInt64: MemberWait] = [:]
        let responses = await concurrently(endpoints) {
            await pages.get(MemberWait.relayPath, at: $0)
        }
        for case let response? in responses where response.status == 200 {
            for line in String(buffer: response.body).split(separator: "\n") {
                let words = line.split(separator: " ", maxSplits: 1)
                guard words.count == 2, let id = UInt64(words[0], radix: 16) else { continue }
                waits[id] = MemberWait(text: words[1])
            }
        }
        return waits
    }
}

extension MemberWait {
    /// Returns why the member on this machine with this client URL waits; `nil` if it does not.
    package static func ofLocalMember(at origin: String) async -> MemberWait? {
        await WaitSurvey.askLocally(origin)
    }
}
