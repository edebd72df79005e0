//  Crashes and I/O errors at any operation of a member's disk.

import EtcdDataDirectory
import RuntimeCore
import TestSupport

/// Watches the operations of one disk, and lets a planned fault happen at one of them.
///
/// Production code cannot be interrupted in the middle of a call. So a crash copies the disk as it
/// is at that operation; the call ends normally, the scheduler discards all that it has returned,
/// and the next start finds the copy.
final class DiskFaults {
    enum Fault {
        case crash
        /// This number of consecutive operations fail.
        case errors(Int)
        case readError
    }

    /// The disk operations that a fault can hit. Without the narrow targets, nearly all faults
    /// would hit appends to the WAL.
    enum Target: CaseIterable {
        case any, log, database, snapshot, index, name, sync

        fileprivate func includes(_ operation: DiskOperation) -> Bool {
            let directory = SimulatedMember.directory
            return switch self {
            case .any: true
            case .log: operation.path.hasPrefix(directory.wal)
            case .database: operation.path == directory.database
            case .snapshot:
                operation.path.hasPrefix(directory.snapshots)
                    && operation.path != directory.database
            case .index: operation.path.hasPrefix(directory.savedIndex)
            case .name: [.open, .rename, .syncDirectory].contains(operation.kind)
            case .sync: operation.kind == .sync
            }
        }
    }

    private unowned let disk: SimulatedDisk
    private var planned: (fault: Fault, target: Target, operationsBefore: Int)?
    /// The disk at the moment of a crash, until the scheduler has ended the process.
    private(set) var crashImage: SimulatedDisk?
    private(set) var occurrences = OccurrenceCounts()

    init(of disk: SimulatedDisk) {
        self.disk = disk
        disk.failsLikeLinux = true
        disk.intercept = { [weak self] in self?.check($0) }
        disk.interceptRead = { [weak self] _ in self?.checkRead() }
    }

    /// Replaces the planned fault.
    func plan(_ fault: Fault, at target: Target, after operations: Int) {
        planned = (fault, target, operations)
    }

    func cancel() { planned = nil }

    /// Returns the disk to the moment of the crash, if there was one.
    func processEnded() {
        if let image = crashImage.take() { disk.restore(from: image) }
    }

    private func check(_ operation: DiskOperation) -> FileError.Kind? {
        guard let (fault, target, _) = planned, crashImage == nil, operation.kind != .close,
            target.includes(operation)
        else { return nil }
        switch fault {
        case .crash where isDue():
            crashImage = SimulatedDisk(copying: disk)
            let places: [(Target, Occurrence)] = [
                (.log, .crashInWAL), (.database, .crashInDatabase), (.snapshot, .crashInSnapshot),
                (.index, .crashInIndex),
            ]
            for (place, crash) in places where place.includes(operation) { occurrences[crash] += 1 }
            return nil
        case .errors(let count) where isDue():
            if count > 1 { plan(.errors(count - 1), at: .any, after: 0) }
            let isSync = operation.kind == .sync || operation.kind == .syncDirectory
            return fail(isSync ? .syncError : .writeError)
        default: return nil
        }
    }

    private func checkRead() -> FileError.Kind? {
        guard case .readError? = planned?.fault, isDue() else { return nil }
        return fail(.readError)
    }

    /// Counts an operation, and returns whether the fault happens at it.
    private func isDue() -> Bool {
        planned?.operationsBefore -= 1
        guard planned?.operationsBefore == -1 else { return false }
        planned = nil
        return true
    }

    private func fail(_ occurrence: Occurrence) -> FileError.Kind {
        occurrences[occurrence] += 1
        return .inputOutput
    }
}
