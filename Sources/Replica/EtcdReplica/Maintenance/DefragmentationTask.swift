//  Defragments the database: a background thread copies it, and the apply role switches to the
//  copy.

import EtcdBackend
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import Logging
import RuntimeCore

struct DefragmentationTask {
    /// The most memory for the writes during a defragmentation, however much the member has.
    private static let journalBytesMax = 1 << 30

    private let v3State: V3State
    private let clock: any Clock
    private let logger: Logger
    private var waiters: [ReplyAddress] = []
    /// When the current defragmentation began; `nil` if none is in progress.
    private var began: Instant?

    init(of v3State: V3State, clock: any Clock, logger: Logger) {
        self.v3State = v3State
        self.clock = clock
        self.logger = logger
    }

    /// Starts a defragmentation, and replies to `address` when it has ended. A request that arrives
    /// during a defragmentation shares its result.
    mutating func request(
        _ address: ReplyAddress, _ replies: inout ReplyBatches, _ outputs: inout [ApplyOutput]
    ) {
        if began == nil {
            do throws(BackendError) {
                let job = try v3State.backend.beginDefragment(
                    journalBytesMax: min(Self.journalBytesMax, v3State.store.reader.budget.limit))
                outputs.append(
                    .background {
                        job.run()
                        return .databaseCopied(job)
                    })
            } catch {
                return replies.add(address, .v3(.failure(.other("\(error)"))))
            }
            began = clock.monotonic()
            v3State.views.metrics.defragmentsNow.set(true)
            logger.info("defragmenting", metadata: ["path": "\(v3State.backend.path)"])
        }
        waiters.append(address)
    }

    /// - Parameter mayCommit: whether the state may be committed now.
    mutating func finish(_ job: DefragmentJob, mayCommit: Bool, _ replies: inout ReplyBatches) {
        let metrics = v3State.views.metrics
        metrics.defragmentsNow.set(false)
        if let began {
            metrics.defragmentation.observe(
                nanoseconds: clock.monotonic().nanoseconds(since: began))
        }
        began = nil
        let result: Result<V3Result, ServerError>
        let before = v3State.views.backend.sizeBytes
        do throws(BackendError) {
            if v3State.backend.isFlushed, mayCommit { try v3State.commit() }
            try v3State.backend.finishDefragment(job)
            logger.info(
                "finished defragmenting directory",
                metadata: [
                    "path": "\(v3State.backend.path)",
                    "current-db-size-bytes-diff": "\(v3State.views.backend.sizeBytes - before)",
                    "current-db-size-bytes": "\(v3State.views.backend.sizeBytes)",
                ])
            result = .success(.defragment(DefragmentResponse()))
        } catch {
            v3State.backend.abandonDefragment()
            logger.error("defragmentation failed", metadata: ["error": "\(error)"])
            result = .failure(.other("\(error)"))
        }
        for address in waiters { replies.add(address, .v3(result)) }
        waiters.removeAll()
    }
}
