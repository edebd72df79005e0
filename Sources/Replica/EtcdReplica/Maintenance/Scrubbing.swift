//  The scrub reads the WAL, the snapshot file and the database from the device in the background,
//  to find corruption while other members still have the data (StorageEngine.md, "The scrub").

import Bolt
import EtcdBackend
import EtcdStateMachine
import EtcdWAL
import Logging
import Raft
import RuntimeCore

/// The progress of one scrub pass over a member's files, kept from one step to the next.
package struct ScrubPass: Sendable {
    /// The bytes that one step checks. This is a little less than one read of the WAL, so that a
    /// step usually needs no second read.
    private static let stepBytes = 960 << 10

    fileprivate var log: WALScrub?
    fileprivate var pages = PageScrub()
    fileprivate var corruption: StorageCorruption?
    /// The corruption that the last step has found in the snapshot file, if any.
    fileprivate var snapshotCorruption: StorageCorruption?
    /// An error that has ended the pass, but is no proof of corruption.
    fileprivate var failure: String?

    fileprivate var bytes: Int { (log?.bytes ?? 0) + pages.bytes }

    fileprivate mutating func advance(
        _ views: BackendViews, _ fileSystem: any FileSystem, _ status: ReplicaStatus
    ) {
        snapshotCorruption = nil
        do {
            if log?.isComplete == false {
                corruption = try log?.advance(by: Self.stepBytes, in: fileSystem) {
                    status.durableWAL
                }
                if corruption?.part == .database { snapshotCorruption = corruption.take() }
            } else {
                try views.advance(&pages, by: Self.stepBytes)
            }
        } catch BackendError.corrupt {
            // The result is `nil` if the corrupted file has just been replaced.
            corruption = views.corruption.map { StorageCorruption(.database, "\($0)") }
        } catch {
            failure = "\(error)"
        }
    }
}

/// Schedules the steps of the scrub for the apply role, and handles the corruption that they find.
struct Scrubbing {
    /// The pause after a step, as a multiple of its duration: the scrub has a twentieth of the
    /// disk's time at most.
    private static let pausesPerStep: UInt64 = 19
    private static let pauseMillisecondsMax: UInt64 = 10_000
    /// The longest delay of the first pass. It is short because startup reads only a part of the
    /// files.
    private static let firstPassMilliseconds: UInt64 = 60_000

    private let v3State: V3State
    private let status: ReplicaStatus
    private let clock: any Clock
    private let logger: Logger
    private var pass: ScrubPass?
    /// When the next step is due; `nil` during a step, after corruption was found, and if the scrub
    /// is off.
    private var nextStep: Instant?
    /// The repair of a corrupted WAL segment; `nil` again when startup no longer needs the segment.
    private var healing: WALHealing?
    /// Whether a Raft entry must still be proposed, so that a new snapshot file can be saved.
    private var needsEntry = false
    private var mustRestart = false

    init(of v3State: V3State, status: ReplicaStatus, clock: any Clock, logger: Logger, now: Instant)
    {
        self.v3State = v3State
        self.status = status
        self.clock = clock
        self.logger = logger
        if firstDelay > 0 { nextStep = now.advanced(byMilliseconds: firstDelay) }
    }

    private var firstDelay: UInt64 {
        min(v3State.settings.scrubMilliseconds, Self.firstPassMilliseconds)
    }

    /// Begins a new pass with the next step, unless the scrub is off. A pass begins with the WAL.
    mutating func restart() { mustRestart = true }

    /// Begins the next step if one is due. The apply role calls this ten times a second, which
    /// limits the reads to about 10 MB/s.
    mutating func check(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        guard let due = nextStep, now >= due || mustRestart else { return }
        if exchange(&mustRestart, with: false) { pass = nil }
        nextStep = nil
        let before = pass.take() ?? ScrubPass(log: status.durableWAL.map { WALScrub($0) })
        let views = v3State.views
        let fileSystem = v3State.backend.fileSystem
        outputs.append(
            .background { [status, clock] in
                let start = clock.monotonic()
                var after = before
                after.advance(views.backend, fileSystem, status)
                views.metrics.scrubbedBytes.add(UInt64(after.bytes - before.bytes))
                return .scrubbed(after, nanoseconds: clock.monotonic().nanoseconds(since: start))
            })
    }

    /// Takes the next step to replace a corrupted WAL segment or snapshot file. The apply role
    /// calls this ten times a second.
    ///
    /// - Returns: whether the caller must propose an entry, which a new snapshot needs.
    mutating func heal(
        applied: LogIndex, _ now: Instant, _ snapshots: inout SnapshotSchedule,
        _ outputs: inout [ApplyOutput]
    ) -> Bool {
        if let log = status.durableWAL, let finding = healing?.finding {
            switch healing?.step(log, applied: applied, now: now) {
            case .wait, nil: break
            case .leaveSegment(let sequence): outputs.append(.log(.leaveSegment(sequence)))
            case .addEntry: needsEntry = true
            case .saveSnapshot:
                snapshots.force()
                needsEntry = true
            case .finish:
                status.publish(healedLog: finding)
                healing = nil
                // The rest of the files has not been read yet.
                nextStep = now.advanced(byMilliseconds: firstDelay)
            }
        }
        return status.leader != .none && exchange(&needsEntry, with: false)
    }

    /// Handles the result of a step that has taken `nanoseconds`, and schedules the next step.
    mutating func take(
        _ result: ScrubPass, nanoseconds: UInt64, _ now: Instant,
        _ snapshots: inout SnapshotSchedule
    ) {
        if let corruption = result.snapshotCorruption {
            // The state in memory is intact, so the member needs no repair.
            logger.warning(
                "snapshot file is corrupted; saving a new one",
                metadata: ["reason": "\(corruption)"])
            snapshots.force()
            needsEntry = true
        }
        if let corruption = result.corruption {
            logger.error(
                "scrub found corruption",
                metadata: ["part": "\(corruption.part)", "reason": "\(corruption)"])
            guard corruption.part == .log, let segment = result.log?.segment else {
                return status.report(corruption)
            }
            healing = WALHealing(WALHealing.Finding(segment: segment, corruption: corruption))
            return
        }
        var pause = min(nanoseconds / 1_000 * Self.pausesPerStep / 1_000, Self.pauseMillisecondsMax)
        if let failure = result.failure {
            logger.warning("cannot complete the scrub", metadata: ["error": "\(failure)"])
        } else if result.pages.isComplete {
            v3State.views.metrics.scrubPasses.add()
        } else {
            pass = result
        }
        if pass == nil { pause = max(pause, v3State.settings.scrubMilliseconds) }
        nextStep = now.advanced(byMilliseconds: pause)
    }
}
