//  What a member may do, for each difference in its data.

import EtcdMembership
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

@Suite("Standing", .oneAtATime)
struct StandingTests {
    private func standing(
        _ outvoted: [DataPart: [MemberID]], hasAuth: Bool = false, of id: MemberID = 1
    )
        -> Standing
    {
        var standing = Standing()
        standing.localID = id
        standing.wait = nil
        standing.voterCount = 3
        standing.outvoted = outvoted
        standing.isAuthEnabled = hasAuth
        return standing
    }

    private func refused(_ standing: Standing) -> Set<Duty> {
        let status = ReplicaStatus(standing)
        #expect(Duty.allCases.allSatisfy { status.may($0) == (standing.refusal(of: $0) == nil) })
        return Set(Duty.allCases.filter { !status.may($0) })
    }

    private static let services: [(DataPart, Bool, Set<Duty>)] = [
        (.keys, false, [.serveKeys, .serveLeases]), (.leases, true, [.serveLeases]),
        (.v2Keys, true, [.serveV2]), (.users, false, []), (.authRevision, false, []),
        (.users, true, [.serveKeys, .serveLeases, .serveV2]),
        (.authRevision, true, [.serveKeys, .serveLeases]),
        (.authentication, false, [.serveKeys, .serveLeases, .serveV2]),
    ]

    @Test("a member refuses only what depends on the part that differs", arguments: services)
    func parts(part: DataPart, hasAuth: Bool, services: Set<Duty>) {
        let own = standing([part: [1]], hasAuth: hasAuth)
        let data: Set<Duty> = services.isEmpty ? [] : [.lead, .giveData, .backUp]
        #expect(refused(own) == services.union(data))
        #expect(own.ownVerdict == [part: [1]] && standing([part: [2]]).ownVerdict.isEmpty)
        #expect(refused(standing([part: [2]], hasAuth: hasAuth)).isEmpty)
    }

    @Test("of two members that differ in two parts, each refuses only what the other one serves")
    func twoParts() {
        let outvoted: [DataPart: [MemberID]] = [.users: [1], .v2Keys: [2]]
        #expect(
            refused(standing(outvoted, hasAuth: true)) == [
                .serveKeys, .serveLeases, .lead, .giveData, .backUp,
            ])
        #expect(
            refused(standing(outvoted, hasAuth: true, of: 2)) == [
                .serveV2, .lead, .giveData, .backUp,
            ])
    }

    @Test("no request is refused by more than a minority, whatever differs", arguments: 1...4)
    func minority(seed: UInt64) {
        var random = RandomSource(seed: seed)
        for _ in 0..<300 {
            let voters = (1...UInt64(3 + random.below(5))).map { MemberID($0) }
            var all = standing([:], hasAuth: random.oneIn(2))
            all.voterCount = voters.count
            all.learners = [99]
            for part in DataPart.allCases where random.oneIn(2) {
                let wrong = voters.shuffled(using: &random).prefix((voters.count - 1) / 2)
                all.outvoted[part] = wrong.sorted() + [99]
            }
            #expect(voters.contains { all.excluded(from: .giveData)[$0] == nil })
            for (duty, _) in Duty.services {
                #expect(2 * voters.count { all.excluded(from: duty)[$0] != nil } < voters.count)
            }
            let (keys, leases) = (all.excluded(from: .serveKeys), all.excluded(from: .serveLeases))
            #expect(keys.keys.allSatisfy { leases[$0] != nil })
            #expect(all.outvoted[.keys, default: []].allSatisfy { keys[$0] == .keys })
        }
    }

    @Test("the admission keeps a member from voting, leading and accepting clients")
    func admission() {
        var own = standing([:])
        own.abstains = true
        own.mayHaveLostMembers = true
        own.wait = .lostData
        #expect(refused(own) == [.vote, .lead, .leadAlone, .acceptClients])
        #expect(own.refusal(of: .acceptClients) == .starting(.lostData))
    }
}
