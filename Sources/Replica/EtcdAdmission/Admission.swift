//  The one procedure that decides whether a process may act as a member (Admission.md).
//
//  These invariants are asserted:
//
//  1. The replica starts only after the state `unverified`, and never with files that are recorded
//     as corrupted.
//  2. A member ID that is offered for a bootstrap has never voted: the offer is withdrawn, durably,
//     before the replica starts.
//  3. A process that has opened its files never enters `empty`, which creates a WAL, or
//     `corrupted`, which replaces files. It restarts instead.
//  4. A round that runs again has changed no file except the admission record, whose changes are
//     idempotent.
//  5. The record is always valid (`AdmissionRecord.isValid`).
//  6. A member accepts clients only after the states `returning`, `checkingLoss` unless its cluster
//     has served, and `enablingAuth`, in that order, and never waits in them again.
//
//  The simulated operator checks two more:
//
//  7. With `--initial-cluster-state` `new` or `existing`, a member moves files aside or changes the
//     membership only after a checksum or read error in its own files.
//  8. A member that waits for an operator names a `Situation`. So does a member that exits, unless
//     its machine has failed.

package import EtcdBackupPolicy
package import EtcdDataDirectory
package import EtcdMembership
package import EtcdProto
package import EtcdStateMachine
package import Logging
package import RuntimeCore

/// A state machine that decides whether a process may act as a member, and as which one: it
/// bootstraps, joins, restarts or repairs. It sends no requests itself, but returns queries to a
/// driver, which is the daemon or the simulator.
///
/// It finishes whenever its driver must start or stop the roles of the replica. The driver then
/// creates a new instance, which continues from the state in `LocalMember`.
package struct Admission: Procedure {
    package enum Outcome: Sendable {
        /// Start the roles with the opened files, and `PromotionProcedure` if there is one.
        case startRoles
        /// Call `LocalMember.noteServing`, and open the client ports.
        case serve
        case stop(StopReason)
    }

    /// An operation that the driver must perform. It responds with the `Event` that each case
    /// names, or with `failed`.
    package enum Query: Sendable, Hashable {
        /// Claim the data directory until the process ends. Response: `done` or `locked`.
        case lockDirectory
        /// Request a `PeerReport` from each of the peer URLs, concurrently. Response: `survey`.
        case survey(Question)
        /// Request the hashes of the keys at peer URLs; revision 0 is the latest one. Response:
        /// `hashes`.
        case hashes([String], clusterID: UInt64, revision: Int64)
        /// Find the members of a new cluster by the configured discovery. Response: `discovered`.
        case discover
        /// Resolve the hosts of these URLs. Response: `resolved`.
        case resolve([String])
        /// Check that this release can join the members at these peer URLs. Response: `done`.
        case checkRelease([String])
        /// Check that one of these client URLs would let this member change the membership.
        /// Response: `done`.
        case checkLogin([String])
        /// Ask the client URLs of `--join` for the ID of their cluster. Response: `clusterID`.
        case clusterOfJoin
        /// Run `JoinProcedure`. Response: `joined`.
        case join(Newcomer)
        /// Download the database of a peer, and store it durably as `RepairFiles.receivedDatabase`.
        /// The `Question` contains the peer's URL. It contains no URL if the peer runs etcd, which
        /// sends its database only through the client API. Response: `done`.
        case fetchDatabase(of: Member, Question)
        /// Respond to the surveys of peers from now on, although no files are open. Response:
        /// `done`.
        case reportState
        /// Open or create the files, make the replica, and serve its peer port. Start no role.
        /// Response: `opened`.
        case open(BootstrapMode)
        /// List the backup store, within `ServiceConditions.storeSeconds`. Response: `files`.
        case listStore
        /// Write this report into the backup store, within the same time. Response: `done`.
        case reportLoss(DataLossReport)
        /// Start this request, and wait for its reply. Response: `Event(reply)`.
        case changeAuth(AuthStep)
        /// Refuse the connections of clients until the member serves. Response: `done`.
        case refuseClients
        /// Tell the service manager why the member waits, or that it no longer does. No response.
        case announce(String)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        /// Another process has locked the data directory, or this file in it.
        case locked(path: String)
        case survey(Survey)
        /// The hashes by peer URL. Members that have returned none are missing.
        case hashes([String: HashKVResponse])
        case discovered([Member])
        /// The function compares two of the URLs by their addresses.
        case resolved(@Sendable (String, String) -> Bool)
        /// `nil` if no member responds.
        case clusterID(UInt64?)
        case joined(JoinProcedure.Entry)
        case opened(OpenedMember)
        case files([StoredFile])
        case failed(BootstrapError)

        /// Creates the response to `changeAuth` from the reply; `nil` after a timeout.
        package init(_ reply: Reply?) {
            self =
                switch reply {
                case .v3(.success)?: .done
                case .v3(.failure(let error))?, .failed(let error)?:
                    .failed(BootstrapError(description: error.text))
                default: .failed(BootstrapError(description: ServerError.timeout.text))
                }
        }
    }

    enum State {
        /// The process claims the data directory, completes a repair step that a crash has
        /// interrupted, and then opens the files.
        case starting(hasResumed: Bool)
        /// There is no WAL. The member bootstraps a cluster, or joins one.
        case empty(FirstStart)
        /// The files are open. The member asks its peers whether they know a reason not to use
        /// them.
        case unverified(Verification)
        /// The files cannot be used as they are, and need a repair.
        case corrupted(Repair)
        /// The roles run.
        case member(MemberWatch)
        /// The roles are about to stop.
        case stopping(StopReason)

        // A second instance passes these three states, while the first one is in `member`.

        /// The member has caught up. After a repair, it may have yet to become a voter again.
        case returning(OpenedMember)
        /// The member asks whether its new cluster has taken the place of one that lost its data.
        case checkingLoss(LossWait)
        /// The member enables authentication, if its settings require that.
        case enablingAuth(AuthSetup)
    }

    /// The result of a round.
    enum Transition {
        /// Begin the next round after a pause. The notice is for the operator.
        case wait(milliseconds: UInt64, Notice? = nil)
        case enter(State)
        case admit
        case serve
        case stop(StopReason)
    }

    static let reminderMilliseconds: UInt64 = 60_000
    /// A notice that applies again after another one is repeated within this time, because
    /// operators follow the last one. Two notices that alternate must not flood the log either.
    private static let changeMilliseconds: UInt64 = 5_000
    /// A hash makes the peers read all their keys. So the pause after a hash request is this many
    /// times as long as the request took.
    private static let pausePerHashing: UInt64 = 10

    package private(set) var wakeAt: Instant?
    private let local: LocalMember
    private var state: State
    private var round: Round
    private var openQuery: (query: Query, since: Instant)?
    private var hashingMilliseconds: UInt64 = 0

    /// - Parameter reason: why the driver is about to stop the roles; `nil` if it is not stopping
    ///   them.
    package init(_ local: LocalMember, stopping reason: StopReason? = nil) {
        self.local = local
        round = Round(local)
        if let reason {
            state = .stopping(reason)
        } else {
            state =
                local.opened.map { .member(MemberWatch($0, local)) } ?? .starting(hasResumed: false)
        }
    }

    /// Creates the instance that decides when the member accepts clients. Create it once, when the
    /// member has applied an entry of its own.
    package init(serving local: LocalMember) {
        guard let opened = local.opened, local.isAdmitted else {
            preconditionFailure("the roles do not run")
        }
        self.local = local
        round = Round(local)
        state = .returning(opened)
    }

    package mutating func run(_ event: Event, now: Instant) -> ProcedureStep<Query, Outcome> {
        wakeAt = nil
        if let (query, since) = openQuery.take() {
            round.responses[query] = event
            if case .hashes = query {
                hashingMilliseconds += now.nanoseconds(since: since) / 1_000_000
            }
        } else {
            round.begin(at: now)
        }
        do {
            while true {
                switch try decide() {
                case .wait(let milliseconds, let notice):
                    return wait(milliseconds, notice, now: now)
                case .enter(let next):
                    enter(next)
                    round.begin(at: now)
                case .admit:
                    try admit()
                    return .finish(.startRoles)
                case .serve:
                    guard case .enablingAuth = state else { preconditionFailure("a check is left") }
                    local.status.withLock { $0.lastCheck = nil }
                    return .finish(.serve)
                case .stop(let reason): return stop(reason)
                }
            }
        } catch let missing as Round.Unanswered {
            // Beside the last three states, the state `member` may change files.
            precondition(
                state.followsCatchUp || !round.hasChangedFiles,
                "\(missing.query) follows a change of the files")
            openQuery = (missing.query, now)
            return .ask(missing.query)
        } catch {
            let failure =
                error as? BootstrapError
                ?? BootstrapError(description: "\(error)", adviceTopic: AdviceTopic(of: error))
            return stop(.failed(failure))
        }
    }

    private func stop(_ reason: StopReason) -> ProcedureStep<Query, Outcome> {
        // Errors are ignored: without this mark, `recover --if-removed` just leaves the files in
        // place.
        if reason.isRemoval { try? local.disk.markRemoved() }
        return .finish(.stop(reason))
    }

    /// Runs one round of the current state. If the round throws because it needs a response, the
    /// state stays unchanged.
    private mutating func decide() throws -> Transition {
        func step<Part: AdmissionState>(_ part: Part, _ wrap: (Part) -> State) throws -> Transition
        {
            var part = part
            let transition = try part.step(round)
            state = wrap(part)
            return transition
        }
        return switch state {
        case .starting(hasResumed: false): try round.resume()
        case .starting(hasResumed: true): try round.examineDirectory()
        case .empty(let part): try step(part, State.empty)
        case .unverified(let part): try step(part, State.unverified)
        case .corrupted(let part): try step(part, State.corrupted)
        case .member(let part): try step(part, State.member)
        case .stopping(let reason): .stop(try round.recordCorruption(behind: reason))
        case .returning where !local.hasFormerRole: .wait(milliseconds: 100)
        case .returning(let opened) where opened.hasServed(local):
            .enter(.enablingAuth(AuthSetup(opened)))
        case .returning(let opened): .enter(.checkingLoss(LossWait(opened, local.settings)))
        case .checkingLoss(let part): try step(part, State.checkingLoss)
        case .enablingAuth(let part): try step(part, State.enablingAuth)
        }
    }

    private mutating func enter(_ next: State) {
        precondition(local.opened == nil || state.followsCatchUp, "the files are open")
        switch (state, next) {
        case (.returning, .enablingAuth): local.loss.state = .clear
        case (.returning, .checkingLoss), (.checkingLoss, .enablingAuth): break
        case (.starting, .starting), (.starting, .empty), (.starting, .corrupted): break
        case (.starting, .unverified(let part)), (.empty, .unverified(let part)):
            local.disk.status.withLock { $0.wasOpened = true }
            local.status.withLock {
                $0.state = .unverified
                $0.opened = part.opened
                $0.offer = nil
            }
        default: preconditionFailure("no transition leads from \(state) to \(next)")
        }
        state = next
        if next.followsCatchUp { noteCheck(nil) }
    }

    private func noteCheck(_ notice: Notice?) {
        local.status.withLock { $0.lastCheck = notice }
        local.publishWait()
    }

    private func admit() throws {
        guard case .unverified = state else { preconditionFailure("the files are not verified") }
        let record = local.disk.record
        precondition(
            record.corruption == nil && record.phase != .emptying, "the files are corrupted")
        precondition(record.founder == nil, "the ID is still on offer")
        local.status.withLock {
            $0.state = .member
            $0.situation = nil
            $0.reason = ""
            $0.cause = nil
        }
        // No peer may serve before this member has asked its store.
        if let opened = local.opened, opened.conditions.store != nil, !opened.hasServed(local) {
            local.loss.state = .asking
        }
        local.publishWait()
    }

    /// Schedules the next round. Logs the notice when it is new, and again every minute.
    private mutating func wait(_ milliseconds: UInt64, _ notice: Notice?, now: Instant)
        -> ProcedureStep<Query, Outcome>
    {
        let hashing = exchange(&hashingMilliseconds, with: 0) * Self.pausePerHashing
        wakeAt = now.advanced(
            byMilliseconds: max(milliseconds, min(hashing, Self.reminderMilliseconds)))
        if state.followsCatchUp {
            noteCheck(notice)
        } else {
            let previous = local.status.withLock { status in
                status.reason = notice?.reason ?? ""
                status.cause = notice?.cause
                return exchange(&status.situation, with: notice?.situation)
            }
            if notice == nil, previous != nil, local.isServing {
                round.reminders = [:]
                return .ask(.announce("serving as \(local.settings.name) again"))
            }
        }
        guard let notice, round.isDue(notice.subject) else { return .wait }
        local.disk.recordConflict(notice)
        let soon = now.advanced(byMilliseconds: Self.changeMilliseconds)
        round.reminders = round.reminders.mapValues { min($0, soon) }
        round.reminders[notice.subject] = now.advanced(byMilliseconds: Self.reminderMilliseconds)
        var metadata = local.settings.platform.logFields(
            for: notice.situation, topic: notice.adviceTopic)
        metadata.merge(notice.metadata) { $1 }
        metadata["reason"] = "\(notice.reason)"
        local.logger.log(level: notice.level, notice.message, metadata: metadata)
        return .ask(.announce("\(notice.headline): \(notice.reason)"))
    }
}

extension Admission.State {
    fileprivate var followsCatchUp: Bool {
        switch self {
        case .returning, .checkingLoss, .enablingAuth: true
        case .starting, .empty, .unverified, .corrupted, .member, .stopping: false
        }
    }
}

/// The logic of one state of `Admission`.
protocol AdmissionState: Sendable {
    /// Runs a round from its beginning. The round is run again after each response. So before its
    /// last query, it must not log, and must not change any file except the admission record.
    mutating func step(_ round: Round) throws -> Admission.Transition
}

/// Why the process of a member exits or restarts.
package enum StopReason: Sendable {
    case signal(String)
    case removed(String)
    case failed(BootstrapError)
    /// The files cannot be used, and the process restarts to repair them.
    case corrupted(String)
    /// The files have changed, and the process restarts to use them.
    case repaired
    /// The member's data conflicts with that of its peers. The process restarts to close its client
    /// ports.
    case otherLineage

    package var restarts: Bool {
        switch self {
        case .signal, .removed, .failed: false
        case .corrupted, .repaired, .otherLineage: true
        }
    }

    var isRemoval: Bool {
        switch self {
        case .removed: true
        case .failed(let error): error.situation == .removed
        case .signal, .corrupted, .repaired, .otherLineage: false
        }
    }
}

extension Platform {
    /// Returns the log fields that tell an operator what to do about a wait or an exit:
    /// `situation`, the section of the manual in `see`, and advice for this platform in
    /// `recommended`.
    ///
    /// - Parameter topic: the topic of the error, which takes precedence over that of `situation`.
    package func logFields(for situation: Situation?, topic: AdviceTopic? = nil) -> Logger.Metadata
    {
        let text =
            situation == .removed ? rejoinAdvice : advice(for: topic ?? situation?.adviceTopic)
        var fields = Logger.Metadata()
        fields["situation"] = situation.map { "\($0.rawValue)" }
        fields["see"] = situation.map { "\($0.section)" }
        fields["recommended"] = text.map { "\($0)" }
        return fields
    }

    /// Returns the log fields for an error that ends the process.
    package func logFields(for error: any Error) -> Logger.Metadata {
        logFields(for: (error as? BootstrapError)?.situation, topic: AdviceTopic(of: error))
    }
}
