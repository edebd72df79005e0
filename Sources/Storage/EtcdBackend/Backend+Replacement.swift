//  Replaces the database file by a received snapshot or by a defragmented copy, which is created
//  while reads and writes continue.

import Bolt
import RuntimeCore

extension Backend {
    /// Replaces the database file by the file at the path `received`, which came from another
    /// member.
    ///
    /// The new file is opened and prepared first, so that an error in it changes nothing. Pending
    /// writes belong to the old state and are dropped. Views of the old state stay readable until
    /// they are released. If another file is renamed to `received` during the call, that file is
    /// used.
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

    /// Opens the database at `received`, so that the caller can change it. The caller must close it
    /// before calling `replaceFile`.
    package func openReceived(_ received: String) throws(BackendError) -> Backend {
        try checkFile(received)
        return try Backend.open(
            path: received, in: fileSystem, buckets: declared, settings: settings)
    }

    /// Throws if the file is missing or empty, because opening it would then create an empty
    /// database.
    private func checkFile(_ received: String) throws(BackendError) {
        let info = try withFileErrors { () throws(FileError) in try fileSystem.info(received) }
        guard let info, info.size > 0, !info.isDirectory else {
            throw .corrupt("\(received) is not a database: it is missing or empty")
        }
    }

    /// Opens the file at `path` and switches to it, if it is not the file that is already open.
    /// Otherwise writes would go to an unlinked file, and be lost at exit.
    private func followName() throws(BackendError) {
        if try isOpen(path) { return }
        let named = try Backend.openDatabase(path, in: fileSystem, buckets: declared)
        let nameless = database
        show(named, with: WriteBuffer(declared))
        nameless.close()
    }

    /// Returns whether the file at `path` is the open database, which is recognized by its lock.
    private func isOpen(_ path: String) throws(BackendError) -> Bool {
        try withFileErrors { () throws(FileError) in
            let file = try fileSystem.open(path, .read, permissions: 0o600)
            defer { file.close() }
            do throws(FileError) {
                try file.lock(.flock)
                return false
            } catch {
                guard error.kind == .locked else { throw error }
                return true
            }
        }
    }

    // MARK: Defragmentation

    /// Begins a defragmentation, and returns its job. The job's `run` copies the current state into
    /// a compact file, on any thread. Later commits are recorded, so that they can be applied to
    /// the copy. Throws if another defragmentation is in progress.
    ///
    /// - Parameter journalBytesMax: the most memory for these commits. Beyond it, the job fails.
    package func beginDefragment(journalBytesMax: Int = .max) throws(BackendError) -> DefragmentJob
    {
        guard job == nil else { throw .defragmentationRunning }
        if let corruption = views.corruption { throw corruption }
        jobsBegun += 1
        let temporary = "\(path).tmp.\(view.snapshot.transactionID).\(jobsBegun)"
        try withFileErrors { () throws(FileError) in
            if try fileSystem.info(temporary) != nil { try fileSystem.remove(temporary) }
        }
        let job = DefragmentJob(
            view.snapshot, registry: database.readTransactions, to: temporary, in: fileSystem,
            declared, transactionBytes: settings.memory.maintenanceBytes,
            journalBytesMax: journalBytesMax)
        self.job = job
        return job
    }

    /// Applies the recorded commits to the copy, and replaces the current file by the copy. Pending
    /// writes stay pending, and views of the old file stay readable.
    ///
    /// Runs the job if it has not begun yet. An error ends the job and deletes the copy, without
    /// effect on the database. If the job is still running on another thread, this throws and the
    /// job continues.
    package func finishDefragment(_ job: DefragmentJob) throws(BackendError) {
        guard job === self.job else {
            throw .defragmentationAbandoned("the database was replaced or closed in the meantime")
        }
        job.run()
        guard let outcome = job.takeOutcome() else { throw .defragmentationRunning }
        self.job = nil
        let copy = try outcome.get()
        do throws(BackendError) {
            // The copy would make the flushed writes durable without the pending ones.
            if isFlushed { throw .defragmentationAbandoned("a large write is not committed yet") }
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

    package var isDefragmenting: Bool { job != nil }

    /// Cancels the current defragmentation, if any. A running job ends soon after.
    package func abandonDefragment() {
        job?.abandon()
        job = nil
    }
}
