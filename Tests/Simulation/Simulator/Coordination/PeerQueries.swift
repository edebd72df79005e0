//  Requests to the peer port of another member, over the simulated network.

import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

extension SimulatedCluster {
    typealias Respond = (PeerResponse) throws -> Void

    /// Sends a query, and calls `respond` once in the process of `sender`, unless that process ends
    /// first.
    func send(_ query: PeerQuery, from sender: SimulatedMember, respond: @escaping Respond) {
        let process = sender.process!
        let (urls, timeout) =
            switch query {
            case .lease(_, let leader, let timeout): (leader, timeout)
            case .hash(let peer, _, let timeout), .version(let peer, let timeout),
                .leaseTimes(let peer, _, let timeout):
                (peer.peerURLs, timeout)
            case .status(let peer), .revisions(let peer, _): (peer.peerURLs, UInt64(1_000))
            }
        var isOpen = true
        let finish: Respond = { response in
            if exchange(&isOpen, with: false) { try respond(response) }
        }
        let deadline = sender.clock.monotonic().advanced(byMilliseconds: timeout)
        schedule(in: sender, at: sender.clock.time(of: deadline)) { try finish(.failed(.timeout)) }

        let (number, incarnation) = (sender.number, process.incarnation)
        let target = machine(at: urls)?.number
        guard let target, let arrival = arrival(from: number, to: target) else { return }
        let reply: Respond = { [unowned self] response in
            guard var arrival = self.arrival(from: target, to: number) else { return }
            if case .leaseTimes(_, let term, _) = query {
                if losesLeaseTimes(of: term) { return }
                if random.oneIn(2) { arrival += random.next(upperBound: 700_000_000) }
            }
            let event = SimulationEvent.work(member: number, process: incarnation) {
                [unowned self] in
                if case .version = response {
                    members[number].process?.connectivity.note(members[target], isResponse: true)
                }
                try finish(response)
            }
            agenda.plan(event, at: arrival)
        }
        guard
            members[target].process?.replica.members.clusterID == process.replica.members.clusterID
        else {
            return schedule(in: sender, at: arrival) {
                try finish(.failed(.other("connection refused")))
            }
        }
        schedule(in: members[target], at: arrival) { [unowned self] in
            try serve(query, at: members[target], reply)
        }
        guard case .leaseTimes = query, random.oneIn(3) else { return }
        // A duplicate arrives so late that the member may be the leader again.
        let late = arrival + random.next(upperBound: 10_000_000_000)
        schedule(in: members[target], at: late) { [unowned self] in
            try serve(query, at: members[target], reply)
        }
    }

    /// Whether the network loses all responses with the remaining TTLs from the leader of this
    /// term. Later terms lose none, so that leases expire although the leader keeps changing.
    func losesLeaseTimes(of term: Term) -> Bool { [4, 7, 14, 21].contains(term.rawValue) }

    /// Returns the arrival time; `nil` if the request or response is lost.
    func arrival(from: Int, to: Int) -> UInt64? {
        let delay = 1_000 * UInt64(20 + random.below(plan.latencyMicrosecondsMax))
        let arrival = network.arrival(
            from: members[from], to: members[to], at: time.now + delay,
            isLost: plan.lossOneIn > 0 && random.oneIn(plan.lossOneIn))
        if arrival == nil { occurrences[.lostPeerQuery] += 1 }
        return arrival
    }

    private func serve(_ query: PeerQuery, at member: SimulatedMember, _ respond: @escaping Respond)
        throws
    {
        let process = member.process!
        switch query {
        case .lease(let request, _, _):
            occurrences[.forwardedLeaseRequest] += 1
            try queryLease(request, from: .peer, at: member) { outcome in
                switch outcome {
                case .success(let lease): try respond(.lease(lease))
                case .failure(let error): try respond(.failed(error))
                }
            }
        case .leaseTimes where member.release.program == .etcd:
            try respond(.leaseTimes(LeaseTimes()))
        case .leaseTimes(_, let term, _):
            let times = process.handler.leases.handOver(LeaseTimesRequest(term: term.rawValue))
            if times?.leases.isEmpty == false { occurrences[.handedOverLeases] += 1 }
            try respond(times.map { .leaseTimes($0) } ?? .failed(.other("the term has not ended")))
        case .hash(_, var request, _):
            occurrences[.peerHash] += 1
            // etcd knows neither the entries of comparisons nor whether its database is a copy.
            let isEtcd = member.release.program == .etcd
            if isEtcd { request.comparison = 0 }
            let address = process.procedures.address { reply in
                switch reply {
                case .v3(.success(.hashKV(var hash))):
                    if isEtcd { hash.isOfCopy = false }
                    try respond(.hash(hash))
                case .v3(.failure(let error)): try respond(.failed(error))
                default: throw Violation(description: "the reply to a hash is \(reply)")
                }
            }
            if let error = process.handler.maintenance.hashKV(request, address: address) {
                try respond(.failed(error))
            }
        case .status: try respond(.status(process.handler.maintenance.statusResponse()))
        case .revisions: throw Violation(description: "no simulated peer reports a release of etcd")
        case .version: try respond(.version(member.release.version))
        }
    }
}
