//  The decision whether a process is the member, in the state of the cluster at each start.

import EtcdAdmission
import EtcdMembership
import EtcdServer
import Raft

extension SimulatedCluster {
    /// Where DNS leads the peer URLs of the members.
    private enum Names: CaseIterable {
        case right, missing
        /// Each to the address of the next member.
        case swapped
    }

    /// Checks that `started` would be let in whatever DNS says, and that a copy of each other
    /// running member would be kept out if the original or a peer that hears it can be reached.
    ///
    /// Changes nothing and draws no random number. The copy runs beside `started`, with its links.
    func checkIdentity(of started: SimulatedMember) throws {
        for names in Names.allCases {
            // With default settings, and with another name.
            let settings = [
                (started.name, "http://localhost:2380"), ("x", started.peerURL),
            ]
            for (name, url) in settings {
                let evidence = look(as: started, name, url, from: started, names)
                guard let decision = evidence?.decision, decision != .confirmed,
                    decision != .assumed
                else { continue }
                throw Violation(
                    description: "m\(started.number) may not start as \(name) at \(url) while "
                        + "names are \(names): \(decision)")
            }
            for original in running where original !== started {
                let name = original.name
                guard
                    let evidence = look(as: original, name, original.peerURL, from: started, names)
                else { continue }
                let isReached = names == .right && network.connects(started.id, original.id)
                guard isReached || evidence.isHeard else { continue }
                occurrences[.rejectedCopy] += 1
                if evidence.decision == .confirmed || evidence.decision == .assumed {
                    throw Violation(description: "a copy of \(name) starts beside its original")
                }
            }
        }
    }

    /// Returns what a process on the machine of `host` finds that has the data of `owner`; `nil` if
    /// that data does not have the member's final address yet, or if a newcomer has taken the
    /// address of a member that still runs, which real machines cannot do.
    private func look(
        as owner: SimulatedMember, _ name: String, _ advertised: String, from host: SimulatedMember,
        _ names: Names
    ) -> IdentityEvidence? {
        guard let known = owner.process?.replica.members, let local = known.local,
            local.peerURLs == [owner.peerURL],
            members.count(where: { $0.isRunning && $0.peerURL == owner.peerURL }) == 1
        else { return nil }
        func responder(at url: String) -> SimulatedMember? {
            guard names != .missing,
                let index = members.firstIndex(where: { $0.peerURL == url && $0.isRunning })
            else { return nil }
            let found = members[(index + (names == .swapped ? 1 : 0)) % members.count]
            return found.isResponsive && network.connects(host.id, found.id) ? found : nil
        }
        let peerURLs = known.list.filter { $0.id != owner.id }.flatMap(\.peerURLs)
        let peer = peerURLs.compactMap(responder).compactMap(\.process).first {
            !$0.replica.members.list.isEmpty
        }
        var evidence = IdentityEvidence(
            local: local, listed: peer?.replica.members.list, name: name, advertised: [advertised])
        for url in evidence.urls where responder(at: url) === owner {
            evidence.isThisProcess[url] = owner === host
        }
        // A process that has just started has sent nothing.
        if owner !== host, let last = peer?.received[owner.id]?.time {
            evidence.isHeard = time.now - last < 2_000_000_000
        }
        return evidence
    }
}
