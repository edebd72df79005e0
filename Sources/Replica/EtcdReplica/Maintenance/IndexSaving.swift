//  Saves the key index of the v3 store from time to time, so that the next startup need not read
//  all records.

import EtcdMVCC
import EtcdStateMachine
import Logging
import RuntimeCore

struct IndexSaving {
    private let v3State: V3State
    private let logger: Logger
    /// The save in progress, between two steps.
    private var save: IndexSave?
    private var isRunning = false
    /// When the next save may begin: normally at `end`, but already at `urgentEnd` if the saved
    /// index is far behind. Both pauses give the database time to commit the name of the valid
    /// index file.
    private var pause: (end: Instant, urgentEnd: Instant)?

    init(of v3State: V3State, logger: Logger) {
        self.v3State = v3State
        self.logger = logger
        let store = v3State.store
        if let problem = store.savedIndexProblem {
            logger.warning(
                "saved key index is not usable; read all records instead",
                metadata: ["reason": "\(problem)"])
        } else if store.hasSavedIndex {
            logger.info(
                "restored saved key index",
                metadata: [
                    "keys": "\(store.reader.keyCount)",
                    "newer-records": "\(store.restoredRecords)",
                ])
        }
    }

    /// Begins the next step if one is due. The apply role calls this ten times a second, which
    /// limits the rate of the writes to 40 MB/s, unless the saved index is far behind.
    mutating func check(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        if isRunning { return }
        if let pause, now < (isUrgent ? pause.urgentEnd : pause.end) { return }
        guard let save = save.take() ?? v3State.store.beginIndexSave() else { return }
        isRunning = true
        outputs.append(.background { .indexSaved(save.next()) })
    }

    private var isUrgent: Bool { v3State.store.isSavedIndexFarBehind }

    mutating func take(_ outcome: IndexSave.Outcome, _ now: Instant, _ outputs: inout [ApplyOutput])
    {
        isRunning = false
        let interval = v3State.settings.indexSaveMilliseconds
        let end = now.advanced(byMilliseconds: interval)
        switch outcome {
        case .partial(let next):
            save = next
            pause = nil
            if isUrgent { check(now, &outputs) }
        case .complete(let complete):
            pause = (end, now.advanced(byMilliseconds: interval / 10))
            guard v3State.store.accept(complete) else { return }
            save = complete
            logger.info(
                "saved key index",
                metadata: ["keys": "\(complete.keys)", "size-bytes": "\(complete.bytes)"])
        case .finished: pause = nil
        case .obsolete: pause = (end, end)
        case .failed(let error):
            pause = (end, end)
            logger.warning("cannot save the key index", metadata: ["error": "\(error)"])
        }
    }
}
