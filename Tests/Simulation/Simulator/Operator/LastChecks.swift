//  A run in which a new cluster must wait for its lost data, or enable authentication, before it
//  serves. It takes the place of every fifth run of `etcd-sim --operator`.

import EtcdAdmission
import EtcdAuth
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// The backup store and the credentials of such a run.
final class LastChecks {
    enum Credentials: CaseIterable { case absent, password, certificate }

    let credentials: Credentials
    /// Whether the store has backups of a cluster with the same settings.
    let hasPredecessor: Bool
    private unowned let cluster: SimulatedCluster
    /// Whether the first machine never reaches the store, and so depends on its peers.
    private let isFirstBlind: Bool
    private let backup: StoredFile
    private(set) var reports: Set<DataLossReport> = []
    var isDismissed = false

    init(_ cluster: SimulatedCluster, plan: OperatorPlan, _ random: inout RandomSource) {
        self.cluster = cluster
        let mutation = cluster.plan.mutation
        credentials =
            mutation == .skipsAuthSetup ? .password : Credentials.allCases[random.below(3)]
        hasPredecessor = credentials == .absent || random.oneIn(2)
        // A peer that does not respond keeps no member from serving.
        isFirstBlind = !plan.hasFaults && plan.voters > 1 && random.oneIn(2)
        let origin = String(cluster.clusterID, radix: 16)
        backup = StoredFile(name: "etcd-20250101T000000Z-\(origin)-1e-b2-90-50.db", size: 1 << 20)
    }

    func conditions(of member: SimulatedMember) -> ServiceConditions {
        var conditions = ServiceConditions()
        conditions.store = ("file:///backups", "file:///backups", member.id.rawValue)
        if cluster.plan.mutation == .skipsAuthSetup, member.number == 0 { return conditions }
        conditions.hasRootPassword = credentials == .password
        conditions.requiresAuth = credentials == .certificate
        if credentials == .certificate { conditions.memberUser = member.name }
        return conditions
    }

    func perform(
        _ query: Admission.Query, of member: SimulatedMember, in host: SimulatedHost,
        _ respond: @escaping SimulatedHost.Action<Admission.Event>
    ) {
        if case .changeAuth(let step) = query, let process = member.process {
            var isOpen = true
            let finish = { (reply: Reply?) in
                if exchange(&isOpen, with: false) { host.after(0) { try respond(.init(reply)) } }
            }
            let password = credentials == .password ? "secret" : nil
            let address = process.procedures.address(for: finish)
            let result = step.start(on: process.handler, password: password, address: address)
            if case .failure(let error) = result { finish(.failed(error)) }
            return host.after(7_000_000_000) { finish(nil) }
        }
        // A member whose first listing fails may serve, so that a store cannot stop a new cluster.
        let isWaiting = member.start?.local.loss.state == .lost
        let fails = isFirstBlind && member.number == 0 || isWaiting && cluster.random.oneIn(3)
        host.after(UInt64(cluster.random.below(1_500)) * 1_000_000) { [self] in
            if fails { cluster.occurrences[.failedListing] += 1 }
            guard !fails || cluster.plan.mutation == .failedListingEndsWait else {
                return try respond(.failed(BootstrapError(description: "no response")))
            }
            if case .reportLoss(let report) = query {
                reports.insert(report)
                return try respond(.done)
            }
            let names = reports.map(\.fileName) + (isDismissed ? reports.map(\.dismissalName) : [])
            let marks = names.sorted().map { StoredFile(name: $0, size: 1) }
            try respond(.files(marks + (hasPredecessor && !fails ? [backup] : [])))
        }
    }

    /// Throws unless the member may accept clients now.
    func checkService(of member: SimulatedMember) throws {
        if hasPredecessor, !isDismissed {
            throw Violation(
                description: "m\(member.number) serves a cluster that has lost its data")
        }
        if credentials != .absent, member.process?.replica.v3.auth.isEnabled != true {
            throw Violation(description: "m\(member.number) serves without authentication")
        }
    }
}

extension OperatorSimulation {
    /// Lets the cluster bootstrap under faults, dismisses the loss, and waits until all serve.
    func runLastChecks() throws {
        let checks = LastChecks(cluster, plan: plan, &random)
        cluster.lastChecks = checks
        if plan.hasFaults { strike() }
        try pass(random.below(30_000))
        if checks.hasPredecessor {
            if random.oneIn(2) { try cluster.heal() }
            let waits = { [cluster] in cluster.members.contains { $0.situation == .lostData } }
            guard try wait(times: 10, for: { waits() && !checks.reports.isEmpty }) else {
                throw Violation(description: "no member reports the lost data: \(states)")
            }
            checks.isDismissed = true
            cluster.occurrences[.dismissedLoss] += 1
            try pass(random.below(10_000))
        }
        try cluster.heal()
        guard try wait(for: { cluster.members.allSatisfy(\.isServing) }) else {
            throw Violation(description: "a wait before the service does not end: \(states)")
        }
        if checks.credentials != .absent { cluster.occurrences[.enabledAuth] += 1 }
        for member in cluster.members where checks.credentials == .certificate && !plan.hasFaults {
            guard member.process?.replica.v3.auth.hasRole(member.name, AuthStore.root) == true
            else {
                throw Violation(description: "the user of m\(member.number) is no administrator")
            }
        }
    }
}
