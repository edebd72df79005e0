//  Answers the questions of the Usage service, from the ledgers of all members.

import EtcdAuth
import EtcdLease
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdRequests
import EtcdStateMachine
import EtcdV2Store
package import NIOCore
import Raft
import RuntimeCore

/// Requests the reports of other members. Callable from any thread.
package protocol PeerUsageSource: Sendable {
    /// Returns a member's report, or one that names it as silent. Never fails.
    func usage(of member: Member, _ request: UsageRequest, on loop: any EventLoop)
        -> EventLoopFuture<UsageReport>
}

/// Collects reports on event loops, and evaluates them on the caller's background thread.
package final class UsageSurvey: Sendable {
    /// The longest time that one request measures sizes.
    private static let scanTime = TimeAmount.seconds(1)
    /// How long the next request may continue an unfinished scan.
    private static let scanPause = TimeAmount.seconds(30)

    package let ledgers: ClientLedgers
    private let handler: RequestHandler
    private let unfinished = Locked<(scan: SizeScan, until: NIODeadline)?>(nil)

    package init(_ handler: RequestHandler, loops: [any EventLoop], bytesMax: Int) {
        self.handler = handler
        ledgers = ClientLedgers(loops, bytesMax: bytesMax) { subject in
            switch subject {
            case .lease(let id): handler.v3.lessor.contains(id)
            case .v2Key(let key): handler.v2State.image.hasTTL(clientKey: key)
            }
        }
    }

    // MARK: Collecting

    /// Returns the reports of this member's event loops.
    package func ownReports(_ request: UsageRequest, on loop: any EventLoop)
        -> EventLoopFuture<[UsageReport]>
    {
        let local = handler.members.member(handler.members.localID)
        return ledgers.reports(request, member: local?.reportName ?? "", on: loop)
    }

    /// Returns the reports of all members.
    package func reports(
        _ request: UsageRequest, peers: any PeerUsageSource, on loop: any EventLoop
    ) -> EventLoopFuture<[UsageReport]> {
        let others = handler.members.list.filter { $0.id != handler.members.localID }
            .map { peers.usage(of: $0, request, on: loop) }
        return ownReports(request, on: loop).and(EventLoopFuture.whenAllSucceed(others, on: loop))
            .map { $0 + $1 }
    }

    // MARK: Evaluating

    package func merged(_ reports: [UsageReport]) -> UsageReport {
        UsageReport(merging: reports, exists: ledgers.exists)
    }

    package func clients(_ request: UsageRequest, in reports: [UsageReport]) -> UsageReport {
        var report = merged(reports)
        report.select(prefix: request.prefix, keysOfLease: handler.v3.lessor.unorderedKeys)
        report.keepClients(limit: Int(request.limit))
        return report
    }

    package func top(_ request: TopRequest, in reports: [UsageReport]) -> UsageReport {
        let limit = request.limit > 0 ? min(Int(request.limit), UsageReport.rowsMax) : 10
        var report = merged(reports)
        report.select(prefix: .empty, keysOfLease: handler.v3.lessor.unorderedKeys)
        report.keepLeaders(limit: limit)
        if request.wantsSizes { report.sizes = sizes(limit: limit) }
        return report
    }

    /// Measures keys for `scanTime`, from where the last request has stopped.
    private func sizes(limit: Int) -> KeySizes {
        let start = NIODeadline.now()
        var scan =
            unfinished.withLock { $0.take() }.flatMap { $0.until > start ? $0.scan : nil }
            ?? SizeScan()
        var unchecked = 0
        let next = handler.v3.reader.measure(from: scan.position ?? .empty) { key, valueBytes in
            scan.add(key, valueBytes: valueBytes, isV2: false)
            unchecked += 1_024 + valueBytes
            guard unchecked > 64 << 10 else { return true }
            unchecked = 0
            return NIODeadline.now() - start < Self.scanTime
        }
        scan.position = next
        if next == nil {
            handler.v2State.image.forEachClientFile { key, value in
                key.withUnsafeBytes { scan.add($0, valueBytes: value.count, isV2: true) }
            }
        } else {
            unfinished.withLock { [scan] in $0 = (scan, .now() + Self.scanPause) }
        }
        return scan.sizes(limit: limit)
    }

    /// Returns the leases that the caller may see. For a user other than root, these are the leases
    /// whose keys it may read, and those without keys that it has granted or renewed itself.
    package func leases(_ search: LeaseSearch, in reports: [UsageReport], _ context: CallContext)
        -> OwnedLeases
    {
        let report = merged(reports)
        var owners: [Int64: (name: ClientName?, renewal: Renewal)] = [:]
        for client in report.clients {
            for renewal in client.leases { owners[renewal.lease] = (client.name, renewal) }
        }
        let access = handler.access
        let lessor = handler.v3.lessor
        var found = OwnedLeases()
        found.hasOwners = access.denial(.clients, context) == nil
        if found.hasOwners { found.silent = report.silent }
        let seesAll = access.denial(.administrator, context) == nil
        let user = access.userName(context)
        let filter = search.filter.array
        let ids = search.id == 0 ? lessor.leases().sorted() : [search.id].filter(lessor.contains)
        for id in ids {
            let keys = lessor.unorderedKeys(of: id)
            let owner = owners[id]?.name
            let readable = Requirement.keys { $0.rejection(.read, ofKeys: keys) }
            guard
                seesAll
                    || (keys.isEmpty
                        ? owner?.user == user : access.denial(readable, context) == nil)
            else { continue }
            if !filter.isEmpty {
                let names = (found.hasOwners ? owner : nil).map { [$0.user, $0.address, $0.agent] }
                let texts = ([LeaseText.text(id)] + (names ?? [])).map { Bytes($0) } + keys
                guard texts.contains(where: { $0.array.contains(filter) }) else { continue }
            }
            found.count += 1
            guard search.after == 0 || id > search.after,
                found.leases.count < (search.limit > 0 ? search.limit : 100)
            else { continue }
            var lease = OwnedLeases.Lease()
            lease.id = id
            if found.hasOwners {
                lease.owner = owner
                lease.renewal = owners[id]?.renewal
            }
            found.leases.append(lease)
        }
        return found
    }
}

extension Member {
    /// The name for reports, or the ID if the member has never started.
    package var reportName: String { name.isEmpty ? "\(id)" : name }
}
