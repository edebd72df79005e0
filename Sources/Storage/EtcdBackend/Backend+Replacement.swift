//  Replaces the database file by a received snapshot or by a defragmented copy, which is created
//  while reads and writes continue.

import Bolt
import RuntimeCore

extension Backend {
    /// Replaces the database file by the received one at `received`.
    ///
    /// Opens and prepares the new file first, so that an error changes nothing. Pending writes
    /// belong to the old state and are dropped; its views stay readable until released. If another
    /// file is renamed to `received` in the meantime, the last one is used.
    package func replaceFile(with received: String) throws(BackendError) {
        try checkFile(received)
        let next = try Backend.openDatabase(received, in: fileSystem, buckets: declared)
        abandonDefragment()
        do throws(BackendError) {
            try replace(with: next, at: received, pending: WriteBuffer(declared))
            try followName()
            clearPending()
        } catch {
            if next === database { clearPending() } else { next.close() }
            throw error
        }
    }

    /// Opens the database at `received`, so that it can be changed before `replaceFile`. Close it
    /// before that.
    package func openReceived(_ received: String) throws(BackendError) -> Backend {
        try checkFile(received)
        return try Backend.open(
            path: received, in: fileSystem, buckets: declared, settings: settings)
    }

    /// Throws unless there is a file with content, since opening another one would create an empty
    /// database.
    private func checkFile(_ received: String) throws(BackendError) {
        let info = try withFileErrors { () throws(FileError) in try fileSystem.info(received) }
        guard let info, info.size > 0, !info.isDirectory else {
            throw .corrupt("\(received) is not a database: it is missing or empty")
        }
    }

    /// Switches to the file with the database's name if it is not the open one: writes to an
    /// unlinked file would be lost at exit.
    private func followName() throws(BackendError) {
        if try isOpen(path) { return }
        let named = try Backend.openDatabase(path, in: fileSystem, buckets: declared)
        let nameless = database
        show(named, with: WriteBuffer(declared))
        nameless.close()
    }

    /// Whether the file at `path` is the open one, which is locked.
    private func isOpen(_ path: String) throws(BackendError) -> Bool {
        try withFileErrors { () throws(FileError) in
            let file = try fileSystem.open(path, .read, permissions: 0o600)
            defer { file.close() }
            do throws(FileError) {
                try file.lock()
                return false
            } catch {
                guard error.kind == .locked else { throw error }
                return true
            }
        }
    }

    // MARK: Defragmentation

    /// Starts to record commits, and returns the job, whose `run` copies the current state into a
    /// compact file on any thread. Only one job at a time.
    package func beginDefragment() throws(BackendError) -> DefragmentJob {
        guard job == nil else { throw .defragmentationRunning }
        if let corruption = views.corruption { throw corruption }
        jobsBegun += 1
        let temporary = "\(path).tmp.\(view.snapshot.transactionID).\(jobsBegun)"
        try withFileErrors { () throws(FileError) in
            if try fileSystem.info(temporary) != nil { try fileSystem.remove(temporary) }
        }
        let job = DefragmentJob(
            view.snapshot, registry: database.readTransactions, to: temporary, in: fileSystem,
            declared,
            journalBytesMax: settings.journalBytesMax)
        self.job = job
        return job
    }

    /// Applies the recorded commits to the copy and replaces the current file by it. Pending writes
    /// stay pending; views of the old file stay readable.
    ///
    /// Runs the job if that has not happened yet. An error ends the job and removes its file,
    /// without effect on the database. If the job is still running, only an error is thrown.
    package func finishDefragment(_ job: DefragmentJob) throws(BackendError) {
        guard job === self.job else {
            throw .defragmentationAbandoned("the database was replaced or closed in the meantime")
        }
        job.run()
        let copy = try takeCopy(of: job)
        self.job = nil
        do throws(BackendError) {
            try job.catchUp(copy)
            try replace(with: copy, at: job.temporaryPath, pending: view.buffer)
        } catch {
            if copy !== database {
                copy.close()
                job.removeFile()
            }
            throw error
        }
        statistics.defragmentations += 1
    }

    /// Cancels the current defragmentation, if any. A running job ends soon after.
    package func abandonDefragment() {
        job?.abandon()
        job = nil
    }

    private func takeCopy(of job: DefragmentJob) throws(BackendError) -> Database {
        switch job.takeOutcome() {
        case .running:
            throw .defragmentationRunning
        case .failed(let error):
            self.job = nil
            throw error
        case .copied(let box):
            self.job = nil
            guard let database = box.take() else {
                throw .defragmentationAbandoned("it was cancelled")
            }
            return database
        }
    }
}
