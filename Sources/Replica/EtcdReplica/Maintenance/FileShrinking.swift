//  Shrinks the database file after compactions, in small steps between other commits.

import EtcdBackend
import EtcdStateMachine
import Logging
import RuntimeCore

struct FileShrinking {
    /// The pause after a commit that moved pages, as a multiple of the last commit's duration. On a
    /// slow or busy disk, at most one in a hundred writes then meets such a commit.
    private static let pausesPerCommit: UInt64 = 100
    private static let pauseMillisecondsMax: UInt64 = 64_000

    private let v3State: V3State
    private let logger: Logger
    private var isSearching = false
    private var lastStep: Instant?
    private var pauseMilliseconds = Limits.movePauseMilliseconds
    /// The size of the file before the first step.
    private var initialBytes: Int?

    init(of v3State: V3State, logger: Logger) {
        self.v3State = v3State
        self.logger = logger
    }

    /// Begins the next step if one is due. The apply role calls this ten times a second.
    mutating func check(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        let backend = v3State.backend
        let pause = max(
            pauseMilliseconds, backend.lastCommit.total * FileShrinking.pausesPerCommit / 1_000_000)
        if isSearching { return }
        if let lastStep, now < lastStep.advanced(byMilliseconds: pause) { return }
        guard let search = backend.shrinkingStep() else { return finish() }
        initialBytes = initialBytes ?? v3State.views.backend.sizeBytes
        isSearching = true
        lastStep = now
        outputs.append(.background { .pagesFound(search()) })
    }

    /// Schedules the page moves that the background search has found for the next commit. If they
    /// cannot make the file smaller, doubles the pause before the next step.
    mutating func take(_ moves: PageMoves) {
        isSearching = false
        v3State.views.metrics.movedPages.add(UInt64(moves.count))
        pauseMilliseconds =
            v3State.backend.move(moves)
            ? Limits.movePauseMilliseconds
            : min(2 * pauseMilliseconds, FileShrinking.pauseMillisecondsMax)
    }

    private mutating func finish() {
        guard let before = initialBytes else { return }
        initialBytes = nil
        pauseMilliseconds = Limits.movePauseMilliseconds
        let backend = v3State.views.backend
        guard before - backend.sizeBytes >= Limits.databaseFreeBytesMax else { return }
        logger.info(
            "database file has shrunk",
            metadata: [
                "current-db-size-bytes-diff": "\(backend.sizeBytes - before)",
                "current-db-size-bytes": "\(backend.sizeBytes)",
                "current-db-size-in-use-bytes": "\(backend.inUseBytes)",
            ])
    }
}
