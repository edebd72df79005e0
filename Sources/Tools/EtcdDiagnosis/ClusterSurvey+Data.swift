//  Measures the alarms, leases and keys of a running cluster.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension ClusterSurvey {
    /// If the cluster has at least this many leases, a sample of them is checked for attached keys.
    static let manyLeases = 1_000
    private static let examinedLeases = 32
    /// The largest database whose keys are compared without `--compare`. A member reads its whole
    /// database to compute the hash.
    private static let comparedBytesMax: Int64 = 256 << 20

    /// Lists the alarms through each of these voters. The call passes through the Raft log, so it
    /// also shows whether the voter can commit and apply a write.
    func measureAlarms(through voters: [Measurements.Member], _ found: inout Measurements) async {
        let results = await concurrently(voters) { voter -> Result<AlarmResponse, GRPCStatus> in
            do throws(GRPCStatus) {
                return .success(
                    try await client(of: voter.endpoint).call(AlarmRequest(), timeout: timeout))
            } catch {
                return .failure(error)
            }
        }
        var denial: GRPCStatus?
        for (voter, result) in zip(voters, results) {
            guard let place = found.members.firstIndex(where: { $0.id == voter.id }) else {
                continue
            }
            switch result {
            case .success(let response):
                found.members[place].proposal = .succeeded
                found.alarms += response.alarms.filter { !found.alarms.contains($0) }
                found.knowsAlarms = true
            case .failure(let error) where error.isDenied: denial = error
            case .failure(let error): found.members[place].proposal = .failed(error.message)
            }
        }
        if let denial, !found.knowsAlarms { found.gaps.append(gap("alarms", denial)) }
    }

    /// Counts the keys and the leases.
    func measureContents(
        _ client: Client, _ loginFailure: GRPCStatus?, _ found: inout Measurements
    ) async {
        do throws(GRPCStatus) {
            let all = RangeRequest(
                key: [0], rangeEnd: RangeEnd.unbounded, serializable: true, countOnly: true)
            found.keyCount = try await client.call(all, timeout: timeout).count
        } catch {
            found.gaps.append(gap("keys", error.isDenied ? loginFailure ?? error : error))
        }
        await measureLeases(client, &found)
    }

    private func measureLeases(_ client: Client, _ found: inout Measurements) async {
        do throws(GRPCStatus) {
            let response = try await client.call(LeaseLeasesRequest(), timeout: timeout)
            let all = response.leases
            found.leases.count = all.count
            guard all.count >= Self.manyLeases else { return }
            for place in stride(from: 0, to: all.count, by: all.count / Self.examinedLeases + 1) {
                let lease = try await client.call(
                    LeaseTimeToLiveRequest(id: all[place].id, keys: true), timeout: timeout)
                // The lease has expired since it was listed.
                if lease.ttl < 0 { continue }
                found.leases.sampled += 1
                if lease.keys.isEmpty { found.leases.unused.append(lease.id) }
            }
        } catch {
            found.gaps.append(gap("leases", error))
        }
    }

    /// Asks a member of etcd-swift for the busiest keys and clients of all members.
    func measureUsage(_ found: inout Measurements) async {
        guard let member = found.responding.first(where: { $0.metrics != nil && !$0.runsEtcd })
        else { return }
        do throws(GRPCStatus) {
            found.usage = try await client(of: member.endpoint).call(TopRequest(), timeout: timeout)
        } catch {
            if error.code != .unimplemented { found.gaps.append(gap("the clients", error)) }
        }
    }

    func measurePrefixes(_ client: Client, _ found: inout Measurements) async {
        let isFull = found.alarms.contains { $0.alarm == .nospace }
        guard isFull || found.space?.share ?? 0 >= Space.watchedShare else { return }
        do {
            let sample = PrefixSample { request in
                try await client.call(request, timeout: timeout)
            }
            found.prefixes = try await PrefixSize.largest { try await sample.sizes(below: $0) }
        } catch {
            let status = error as? GRPCStatus ?? GRPCStatus(.unknown, "\(error)")
            found.gaps.append(gap("the sizes of prefixes", status))
        }
    }

    /// Asks each member for the hash of its keys. Asks one member at a time, so that only one is
    /// slowed down.
    func measureHashes(_ found: inout Measurements) async {
        let statuses = found.responding.compactMap(\.status)
        let size = statuses.map(\.dbSizeInUse).max() ?? 0
        guard statuses.count > 1 else { return }
        guard comparesAll || size <= Self.comparedBytesMax else {
            found.uncomparedBytes = size
            return
        }
        // The revisions from the beginning of the survey may have been compacted by now.
        let revisions = await concurrently(found.responding) { member in
            let latest = try? await client(of: member.endpoint).call(
                StatusRequest(), timeout: timeout)
            return (latest ?? member.status)?.header?.revision ?? 0
        }
        let revision = revisions.min() ?? 0
        for (place, member) in found.members.enumerated() where member.status != nil {
            do throws(GRPCStatus) {
                let response = try await hash(at: revision, client(of: member.endpoint))
                guard response.header?.memberID == member.id else {
                    throw GRPCStatus(.unknown, "another member has responded at \(member.endpoint)")
                }
                found.members[place].hash = response
            } catch {
                // Most releases of etcd reject this call on a learner.
                if member.isLearner { continue }
                found.gaps.append(
                    Measurements.Gap(
                        subject: "the hash of \(member.title)", reason: error.message,
                        next: error.isDenied ? Self.loginCommand : .again()))
            }
        }
    }

    private func hash(at revision: Int64, _ client: Client) async throws(GRPCStatus)
        -> HashKVResponse
    {
        do throws(GRPCStatus) {
            return try await client.call(HashKVRequest(revision: revision), timeout: timeout)
        } catch {
            // After a compaction of the current revision, etcd accepts only 0 for that revision.
            guard error.code == .outOfRange else { throw error }
            let current = try await client.call(HashKVRequest(), timeout: timeout)
            guard current.header?.revision == revision else { throw error }
            return current
        }
    }
}
