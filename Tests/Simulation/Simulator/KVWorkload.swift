//  Clients of the v3 API, each with one request at a time to a random member. Every response is
//  compared with the Raft log, and with what was known at the time of the request. The file has
//  many lines because each kind of request stands beside its check.

import EtcdAuth
import EtcdMVCC
import EtcdProto
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// A client and its pending request.
struct KVClient {
    enum Call {
        /// Goes through the Raft log, which determines the response.
        case write
        case range(RangeRequest)
        case readTxn(TxnRequest)
        case lease(LeaseCall)
        case hash(Int64)
        case defragment
    }

    struct Pending {
        let token: UInt64
        let member: Int
        let process: Int
        var request: RequestID?
        let deadline: UInt64
        let call: Call
        /// The latest revision that any client had seen at the time of the request: the response
        /// must not be older.
        let floor: KVWorkload.Floor
        var register: Register?
    }

    struct Register {
        let key: Int
        let operation: Int
    }

    let number: Int
    /// The user while auth is enabled; one of them does not always exist.
    let user: String
    let port: SimulatedReplyPort
    var random: RandomSource
    var nextToken: UInt64 = 0
    var nextValue = 0
    var pending: Pending?
    /// The latest revision seen of each key.
    var seen: [Bytes: KeyValue] = [:]
    var leases: [Int64] = []

    init(number: Int, random: RandomSource) {
        self.number = number
        user = "u\(number % 3)"
        port = SimulatedReplyPort(number: 100 + number)
        self.random = random
    }

    mutating func token() -> UInt64 {
        nextToken += 1
        return nextToken
    }

    /// A value that no other request writes.
    mutating func value(_ plan: KVPlan) -> Bytes {
        nextValue += 1
        let name = Array("c\(number)-\(nextValue)".utf8)
        var padding = plan.valueBytesMax > name.count ? random.below(plan.valueBytesMax) : 0
        // Only a few, because they make a run slow. Some exceed the limit of a request.
        if plan.writesLargeValues, nextValue < 30, random.oneIn(20) {
            padding = Limits.requestBytesMax + 100 - random.below(random.oneIn(3) ? 200 : 3 << 19)
        }
        return Bytes(name + [UInt8](repeating: UInt8(ascii: "."), count: padding))
    }

    var seenValues: [KeyValue] { seen.keys.sorted().map { seen[$0]! } }
}

struct KVWorkload {
    /// The newest state that clients have seen. A linearizable read must not return an older one.
    struct Floor {
        var revision: Int64 = 1
        var index: LogIndex = 0
    }

    let plan: SimulationPlan
    let requests: KVRequests
    private let administration: AuthRequests
    var clients: [KVClient]
    /// The operations on each register.
    var histories: [[KVRegisterOperation]]
    /// The revisions that clients have seen for each value of a register.
    private var revisions: [Bytes: Int64] = [:]
    /// The latest revision that any client has seen.
    var floor = Floor()
    /// The latest revision that each process of a member has returned.
    private var shown: [Int: Int64] = [:]
    private(set) var answered = 0
    private(set) var digest: UInt64 = 0

    init(plan: SimulationPlan, random: inout RandomSource) {
        self.plan = plan
        requests = KVRequests(plan: plan)
        administration = AuthRequests(names: requests.names)
        clients = (0..<plan.kv.clients).map { KVClient(number: $0, random: random.split()) }
        histories = Array(repeating: [], count: plan.kv.registers)
    }

    var hasPending: Bool { clients.contains { $0.pending != nil } }

    // MARK: requests

    /// Sends the next request of a client to a running member.
    mutating func issue(_ number: Int, in cluster: SimulatedCluster) throws {
        guard clients[number].pending == nil else { return }
        let running = cluster.running
        guard !running.isEmpty else { return }
        let member = running[clients[number].random.below(running.count)]
        if plan.kv.usesAuth, clients[number].random.oneIn(4) {
            return administrate(number, at: member, cluster)
        }
        if plan.kv.prefersLeases, !clients[number].random.oneIn(4) {
            return try useLease(number, at: member, cluster)
        }
        switch clients[number].random.below(16) {
        case 0..<5: try useRegister(number, at: member, cluster)
        case 5..<7: putOther(number, at: member, cluster)
        case 7..<9: try read(number, at: member, cluster)
        case 9..<11 where plan.kv.transacts: try transact(number, at: member, cluster)
        case 11 where plan.kv.deletes:
            let request = requests.delete(&clients[number].random)
            let context = context(number)
            propose(number, at: member, cluster) { handler, address in
                handler.kv.deleteRange(request, context: context, address: address)
            }
        case 12 where plan.kv.leases, 13 where plan.kv.leases:
            try useLease(number, at: member, cluster)
        case 14: try maintain(number, at: member, cluster)
        default: putOther(number, at: member, cluster)
        }
    }

    private mutating func putOther(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) {
        let value = clients[number].value(plan.kv)
        let request = requests.put(
            value, leases: clients[number].leases, &clients[number].random)
        let context = context(number)
        propose(number, at: member, cluster) { handler, address in
            handler.kv.put(request, context: context, address: address)
        }
    }

    // MARK: users and roles

    /// The administrator uses the registers, so that all their reads are permitted at the end.
    private func context(_ number: Int, _ register: KVClient.Register? = nil) -> CallContext {
        guard plan.kv.usesAuth else { return CallContext() }
        return CallContext(
            commonName: register == nil ? clients[number].user : AuthRequests.root)
    }

    private var administrator: CallContext {
        plan.kv.usesAuth ? CallContext(commonName: AuthRequests.root) : CallContext()
    }

    private mutating func administrate(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) {
        let request = administration.draw(
            isEnabled: cluster.checkers.oracle.auth.isEnabled, &clients[number].random)
        // Users without the permission also send such requests.
        let context =
            clients[number].random.oneIn(8) ? context(number) : administrator
        propose(number, at: member, cluster) { handler, address in
            handler.auth.propose(request, context: context, address: address)
        }
    }

    /// A read must be rejected if, and only if, the permissions known to the member forbid it.
    ///
    /// - Returns: false if it was rejected correctly.
    private func checkVerdict(
        _ error: ServerError?, _ needs: [AuthModel.NeededPermission], _ context: CallContext,
        at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws -> Bool {
        let model = cluster.checkers.oracle.auth(at: member.process!.v3State.appliedIndex)
        let sender = AuthInfo(
            username: context.commonName ?? "",
            revision: context.commonName == nil ? 0 : model.revision)
        let rejection = model.rejection(of: needs, by: sender)
        switch (error, rejection) {
        case (let error?, let rejection?) where error.text == rejection: return false
        case (.stopped?, _): return false
        case (.corrupted?, _) where member.corruption.wasCorrupted: return false
        case (_, let rejection?):
            throw Violation(
                description: "m\(member.number) must refuse \(sender.username) a read with "
                    + "\(rejection), but says \(error?.text ?? "what it holds")")
        case (let error?, nil)
        where [.auth(.permissionDenied), .auth(.userEmpty), .auth(.revisionOld)].contains(error):
            throw Violation(
                description: "m\(member.number) refuses \(sender.username) a read it has a "
                    + "right to: \(error.text)")
        default: return true
        }
    }

    private mutating func transact(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        let value = clients[number].value(plan.kv)
        let seen = clients[number].seenValues
        let request =
            clients[number].random.oneIn(3)
            ? requests.readTxn(known: floor.revision, seen: seen, &clients[number].random)
            : requests.txn(
                value, known: floor.revision, leases: clients[number].leases, seen: seen,
                &clients[number].random)
        try start(request, number, at: member, cluster, register: nil)
    }

    private mutating func start(
        _ request: TxnRequest, _ number: Int, at member: SimulatedMember,
        _ cluster: SimulatedCluster, register: KVClient.Register?
    ) throws {
        let token = clients[number].token()
        let address = ReplyAddress(port: clients[number].port, token: token)
        let context = context(number, register)
        let outcome = member.process!.handler.kv.txn(
            request, context: context, address: address)
        switch outcome {
        case .success(.proposed(let id)):
            wait(number, token, at: member, cluster, .write, id, register)
        case .success(.read(.afterBarrier)):
            let barrier = member.process!.handler.reads.linearizableBarrier(address: address)
            guard case .success(let id) = barrier else { return withdraw(register) }
            wait(number, token, at: member, cluster, .readTxn(request), id, register)
        case .success(.read(.now)):
            let result = member.process!.handler.kv.readTxn(request, context: context)
            let isLocal = !(request.success + request.failure).contains {
                if case .range(let range)? = $0.request { !range.serializable } else { false }
            }
            try check(result, request, context, at: member, floor: isLocal ? nil : floor, cluster)
        case .failure:
            withdraw(register)
        }
    }

    private mutating func read(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        let known = cluster.checkers.oracle.model.revision
        let request = requests.range(known: known, &clients[number].random)
        try start(request, number, at: member, cluster, register: nil)
    }

    private mutating func start(
        _ request: RangeRequest, _ number: Int, at member: SimulatedMember,
        _ cluster: SimulatedCluster, register: KVClient.Register?
    ) throws {
        let token = clients[number].token()
        let address = ReplyAddress(port: clients[number].port, token: token)
        let handler = member.process!.handler
        let context = context(number, register)
        switch handler.kv.range(request) {
        case .success(let start) where start == .now || plan.mutation == .readsWithoutBarrier:
            let result = handler.kv.readRange(request, context: context)
            let floor = request.serializable ? nil : floor
            try check(result, request, context, at: member, floor: floor, cluster)
            finish(register, result.map { KVAnswer($0) }, number, cluster.time.now)
        case .success:
            let barrier = handler.reads.linearizableBarrier(address: address)
            guard case .success(let id) = barrier else { return withdraw(register) }
            wait(number, token, at: member, cluster, .range(request), id, register)
        case .failure:
            withdraw(register)
        }
    }

    // MARK: registers

    private mutating func useRegister(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        let key = clients[number].random.below(plan.kv.registers)
        let name = requests.names.register(key)
        switch clients[number].random.below(plan.kv.deletes ? 6 : 5) {
        case 0, 1:
            try readRegister(key, number, at: member, cluster)
        case 2:
            let value = clients[number].value(plan.kv)
            let register = record(.put(value), key, cluster)
            let context = administrator
            propose(number, at: member, cluster, register) { handler, address in
                handler.kv.put(
                    PutRequest(key: name, value: value), context: context,
                    address: address)
            }
        case 3, 4:
            let value = clients[number].value(plan.kv)
            let expected = clients[number].seen[name]?.modRevision ?? 0
            let register = record(.swap(expected: expected, new: value), key, cluster)
            let request = requests.swap(name, expected: expected, new: value)
            try start(request, number, at: member, cluster, register: register)
        default:
            let register = record(.delete, key, cluster)
            let context = administrator
            propose(number, at: member, cluster, register) { handler, address in
                handler.kv.deleteRange(
                    DeleteRangeRequest(key: name), context: context, address: address)
            }
        }
    }

    /// A linearizable read of one register.
    mutating func readRegister(
        _ key: Int, _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        guard clients[number].pending == nil else { return }
        let request = RangeRequest(key: requests.names.register(key))
        let register = record(.read, key, cluster)
        try start(request, number, at: member, cluster, register: register)
    }

    private mutating func record(
        _ action: KVRegisterOperation.Action, _ key: Int, _ cluster: SimulatedCluster
    ) -> KVClient.Register {
        histories[key].append(
            KVRegisterOperation(action: action, invokedAt: cluster.time.now))
        return KVClient.Register(key: key, operation: histories[key].count - 1)
    }

    /// Withdraws an operation that was rejected before it took effect.
    private mutating func withdraw(_ register: KVClient.Register?) {
        guard let register else { return }
        precondition(register.operation == histories[register.key].count - 1)
        histories[register.key].removeLast()
    }

    // MARK: leases and maintenance

    private mutating func useLease(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        let leases = clients[number].leases
        let choice = leases.isEmpty ? 0 : clients[number].random.below(6)
        switch choice {
        case 0:
            let request = LeaseGrantRequest(ttl: Int64(clients[number].random.below(5)))
            let context = context(number)
            propose(number, at: member, cluster) { handler, address in
                handler.leases.grant(request, context: context, address: address)
            }
        case 1:
            let lease = leases[clients[number].random.below(leases.count)]
            let context = context(number)
            propose(number, at: member, cluster) { handler, address in
                handler.leases.revoke(
                    LeaseRevokeRequest(id: lease), context: context, address: address)
            }
            if let request = clients[number].pending?.request {
                cluster.checkers.oracle.revocations.insert(request.rawValue)
            }
        default:
            let lease = leases[clients[number].random.below(leases.count)]
            try query(lease, isKeepAlive: choice != 2, number, at: member, cluster)
        }
    }

    /// Renews a lease, or requests its remaining time.
    private mutating func query(
        _ lease: Int64, isKeepAlive: Bool, _ number: Int, at member: SimulatedMember,
        _ cluster: SimulatedCluster
    ) throws {
        let call = LeaseCall(lease: lease, isKeepAlive: isKeepAlive, start: cluster.time.now)
        wait(number, clients[number].token(), at: member, cluster, .lease(call), nil, nil)
        if plan.mutation == .renewsNothing, isKeepAlive {
            let seconds = cluster.checkers.oracle.model.leases[lease]
            call.outcome =
                seconds.map { .success(LeaseTimeToLiveResponse(ttl: $0)) }
                ?? .failure(.leaseNotFound)
            return
        }
        try cluster.queryLease(
            isKeepAlive ? .renew(lease) : .timeToLive(lease, withKeys: false),
            from: .client(administrator), at: member
        ) { call.outcome = $0 }
    }

    /// Checks a lease response. A keep-alive guarantees its TTL, and only a lease that has ended
    /// may be reported as not found.
    private mutating func take(
        _ outcome: LeaseQuery.Outcome, of call: LeaseCall, client number: Int,
        _ cluster: SimulatedCluster
    ) throws {
        clients[number].pending = nil
        switch outcome {
        case .success(let lease):
            answered += 1
            guard call.isKeepAlive else { return }
            cluster.checkers.oracle.renewed(call.lease, seconds: lease.ttl, now: call.start)
        case .failure(.leaseNotFound):
            answered += 1
            clients[number].leases.removeAll { $0 == call.lease }
            let oracle = cluster.checkers.oracle
            if oracle.model.leases[call.lease] != nil,
                !(call.isKeepAlive && oracle.isOver(call.lease, now: cluster.time.now))
            {
                throw Violation(description: "lease \(call.lease) lives, but a request finds none")
            }
        case .failure: break
        }
    }

    private mutating func maintain(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        switch clients[number].random.below(3) {
        case 0 where plan.kv.compacts:
            let back = Int64(clients[number].random.below(12))
            let request = CompactionRequest(
                revision: max(1, cluster.checkers.oracle.model.revision + 1 - back),
                physical: clients[number].random.oneIn(2))
            let context = administrator
            propose(number, at: member, cluster) { handler, address in
                handler.kv.compact(request, context: context, address: address)
            }
        case 1 where plan.kv.defragments:
            let token = clients[number].token()
            let address = ReplyAddress(port: clients[number].port, token: token)
            if member.process!.handler.maintenance.defragment(address: address) == nil {
                wait(number, token, at: member, cluster, .defragment, nil, nil)
            }
        default:
            let token = clients[number].token()
            let address = ReplyAddress(port: clients[number].port, token: token)
            let revision =
                clients[number].random.oneIn(2)
                ? 0 : max(1, floor.revision - Int64(clients[number].random.below(8)))
            let request = HashKVRequest(revision: revision)
            if member.process!.handler.maintenance.hashKV(request, address: address) == nil {
                wait(number, token, at: member, cluster, .hash(revision), nil, nil)
            }
        }
    }

    // MARK: waiting

    private mutating func propose(
        _ number: Int, at member: SimulatedMember, _ cluster: SimulatedCluster,
        _ register: KVClient.Register? = nil,
        _ call: (RequestHandler, ReplyAddress) -> Result<RequestID, ServerError>
    ) {
        let token = clients[number].token()
        let address = ReplyAddress(port: clients[number].port, token: token)
        guard case .success(let id) = call(member.process!.handler, address) else {
            withdraw(register)
            return
        }
        wait(number, token, at: member, cluster, .write, id, register)
    }

    private mutating func wait(
        _ number: Int, _ token: UInt64, at member: SimulatedMember, _ cluster: SimulatedCluster,
        _ call: KVClient.Call, _ request: RequestID?, _ register: KVClient.Register?
    ) {
        clients[number].pending = KVClient.Pending(
            token: token, member: member.number, process: member.process!.incarnation,
            request: request, deadline: cluster.time.now + plan.kv.timeoutNanoseconds, call: call,
            floor: floor, register: register)
    }

    // MARK: responses

    /// Processes the responses, and ends requests after their timeout.
    mutating func collect(from cluster: SimulatedCluster) throws {
        for number in clients.indices {
            for reply in clients[number].port.take() {
                try take(reply, client: number, cluster)
            }
            guard let pending = clients[number].pending else { continue }
            if case .lease(let call) = pending.call, let outcome = call.outcome {
                try take(outcome, of: call, client: number, cluster)
                continue
            }
            let current = cluster.members[pending.member].process
            let isGone = current.map { $0.incarnation != pending.process } ?? true
            if isGone || pending.deadline <= cluster.time.now {
                if !isGone, let request = pending.request {
                    current?.handler.proposer.unregister(request)
                }
                clients[number].pending = nil
            }
        }
    }

    private mutating func take(
        _ reply: AddressedReply, client number: Int, _ cluster: SimulatedCluster
    ) throws {
        guard let pending = clients[number].pending, pending.token == reply.token else { return }
        switch (reply.reply, pending.call) {
        case (.v3(let result), .write):
            clients[number].pending = nil
            try takeWrite(KVAnswer(result), pending, client: number, cluster)
        case (.v3(.success(.hashKV(let response))), .hash(let revision)):
            clients[number].pending = nil
            answered += 1
            try cluster.checkers.oracle.compare(
                response, revision: revision == 0 ? response.header?.revision ?? 0 : revision,
                member: pending.member)
        case (.v3, .hash), (.v3, .defragment):
            clients[number].pending = nil
            answered += 1
        case (.barrier, .range(let request)):
            clients[number].pending = nil
            guard let member = asked(pending, cluster) else { return }
            let context = context(number, pending.register)
            let result = member.process!.handler.kv.readRange(request, context: context)
            try check(result, request, context, at: member, floor: pending.floor, cluster)
            finish(pending.register, result.map { KVAnswer($0) }, number, cluster.time.now)
        case (.barrier, .readTxn(let request)):
            clients[number].pending = nil
            guard let member = asked(pending, cluster) else { return }
            let context = context(number, pending.register)
            let result = member.process!.handler.kv.readTxn(request, context: context)
            try check(result, request, context, at: member, floor: pending.floor, cluster)
        case (.failed, _):
            // The request may have been proposed before the error.
            clients[number].pending = nil
        default:
            throw Violation(description: "an answer to something else: \(reply.reply)")
        }
    }

    /// The process that received the request, if it still runs.
    private func asked(
        _ pending: KVClient.Pending, _ cluster: SimulatedCluster
    ) -> SimulatedMember? {
        let member = cluster.members[pending.member]
        return member.process?.incarnation == pending.process ? member : nil
    }

    private mutating func takeWrite(
        _ answer: KVAnswer, _ pending: KVClient.Pending, client number: Int,
        _ cluster: SimulatedCluster
    ) throws {
        guard let expected = cluster.checkers.oracle.outcomes[pending.request!.rawValue] else {
            throw Violation(description: "answered, but not in the Raft log: \(answer)")
        }
        if answer != expected.answer {
            throw Violation(
                description: "m\(pending.member) answers the request at index \(expected.index) "
                    + "with \(answer) instead of \(expected.answer)")
        }
        if expected.index <= pending.floor.index {
            throw Violation(
                description: "index \(expected.index) was asked for after \(pending.floor.index) "
                    + "had been answered")
        }
        asked(pending, cluster)?.responded(to: expected.index)
        floor.index = max(floor.index, expected.index)
        floor.revision = max(floor.revision, answer.revision ?? 0)
        note(answer)
        if case .leaseGrant(let id, _, _) = answer { clients[number].leases.append(id) }
        finish(pending.register, .success(answer), number, cluster.time.now)
    }

    private mutating func note(_ answer: KVAnswer) {
        answered += 1
        for byte in "\(answer)".utf8 { digest = (digest ^ UInt64(byte)) &* 0x100_0000_01B3 }
    }

    // MARK: reads

    /// A process must not return older state than before, and a linearizable read (with a `floor`)
    /// must include everything seen before it.
    private mutating func checkPresent(
        _ revision: Int64, at member: SimulatedMember, floor asked: Floor?,
        _ cluster: SimulatedCluster
    ) throws {
        if let asked, revision < asked.revision {
            throw Violation(
                description: "m\(member.number) reads at revision \(revision) after "
                    + "\(asked.revision) was seen")
        }
        try show(revision, at: member, cluster)
        if asked != nil { floor.revision = max(floor.revision, revision) }
    }

    /// Records a revision that a process has returned.
    private mutating func show(
        _ revision: Int64, at member: SimulatedMember, _ cluster: SimulatedCluster
    ) throws {
        let process = member.number * 10_000 + member.process!.incarnation
        let before = shown[process] ?? 0
        if revision < before {
            throw Violation(
                description: "m\(member.number) went back from revision \(before) to \(revision)")
        }
        if revision > cluster.checkers.oracle.model.revision {
            throw Violation(
                description: "m\(member.number) shows revision \(revision), which nobody wrote")
        }
        shown[process] = revision
    }

    private mutating func check(
        _ result: Result<RangeResponse, ServerError>, _ request: RangeRequest,
        _ context: CallContext, at member: SimulatedMember, floor asked: Floor?,
        _ cluster: SimulatedCluster
    ) throws {
        guard
            try checkVerdict(
                result.error, [AuthModel.neededPermission(request)], context, at: member, cluster)
        else { return }
        let model = cluster.checkers.oracle.model
        switch result {
        case .success(let response):
            let present = response.header?.revision ?? 0
            try checkPresent(present, at: member, floor: asked, cluster)
            let expected = KVAnswer(model.range(request, present: present))
            let answer = KVAnswer(response)
            if answer != expected {
                throw Violation(
                    description: "m\(member.number) reads \(answer) instead of \(expected), "
                        + "asked for \(request)")
            }
            note(answer)
        case .failure(.compacted):
            if request.revision <= 0 || request.revision >= model.compactRevision {
                throw Violation(
                    description: "revision \(request.revision) is not compacted at all")
            }
        case .failure(.futureRevision):
            if request.revision <= asked?.revision ?? 0 {
                throw Violation(
                    description: "revision \(request.revision) is there, but called future")
            }
        case .failure(let error):
            throw Violation(description: "m\(member.number) cannot read: \(error.text)")
        }
    }

    private mutating func check(
        _ result: Result<TxnResponse, ServerError>, _ request: TxnRequest,
        _ context: CallContext, at member: SimulatedMember, floor asked: Floor?,
        _ cluster: SimulatedCluster
    ) throws {
        let needs = AuthModel.neededPermissions(of: request) { _ in [] }
        guard try checkVerdict(result.error, needs, context, at: member, cluster) else {
            return
        }
        switch result {
        case .success(let response):
            let present = response.header?.revision ?? 0
            try checkPresent(present, at: member, floor: asked, cluster)
            let expected = KVAnswer(
                cluster.checkers.oracle.model.readTxn(request, present: present))
            let answer = KVAnswer(response)
            if answer != expected {
                throw Violation(
                    description: "m\(member.number) reads \(answer) instead of \(expected)")
            }
            note(answer)
        case .failure(let error):
            throw Violation(description: "m\(member.number) cannot read: \(error.text)")
        }
    }

    // MARK: operations on registers

    private mutating func finish(
        _ register: KVClient.Register?, _ result: Result<KVAnswer, ServerError>, _ number: Int,
        _ now: UInt64
    ) {
        if let register, case .success(.rejected) = result {
            histories[register.key][register.operation].wasRefused = true
        }
        guard let register, case .success(let answer) = result,
            let outcome = outcome(of: answer, number)
        else { return }
        histories[register.key][register.operation].outcome = outcome
        histories[register.key][register.operation].returnedAt = now
    }

    /// Records the response to a request on one register.
    private mutating func outcome(of answer: KVAnswer, _ number: Int)
        -> KVRegisterOperation.Outcome?
    {
        switch answer {
        case .put(let response): return .written(response.header?.revision ?? 0)
        case .deleteRange(let response): return .deleted(response.deleted > 0)
        case .range(let response):
            remember(response.kvs, number)
            return .found(response.kvs.first)
        case .txn(let response):
            if response.succeeded { return .written(response.header?.revision ?? 0) }
            if case .range(let range)? = response.responses.first?.response {
                remember(range.kvs, number)
            }
            return .mismatch
        default: return nil
        }
    }

    private mutating func remember(_ values: KeyValueList, _ number: Int) {
        for value in values {
            clients[number].seen[value.key] = value
            revisions[value.value] = value.modRevision
        }
    }

    func checkLinearizable() throws {
        for (key, history) in histories.enumerated() {
            let completed = KVRegisterOperation.completed(history, seen: revisions)
            if let violation = Linearizability.violation(in: completed) {
                throw Violation(description: "register \(key) is not linearizable: \(violation)")
            }
        }
    }
}

extension Result {
    fileprivate var error: Failure? {
        if case .failure(let error) = self { error } else { nil }
    }
}
