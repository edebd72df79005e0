//  Translates the inputs and outputs of the production code in a simulated etcd member.

import EtcdBackend
import EtcdDataDirectory
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

extension SimulatedCluster {
    /// Translates the proposals that the consensus role of `member` receives.
    func translate(_ inputs: inout [ConsensusInput], of member: SimulatedMember) {
        guard member.release.program == .etcd else { return sabotage(&inputs) }
        inputs = inputs.compactMap { input in
            guard case .propose(let proposal) = input else { return input }
            return member.release.translate(proposal).map { .propose($0) }
        }
    }

    /// Translates the entries and snapshots that the apply role of `member` receives.
    ///
    /// - Returns: the v2 keys in the database of a received snapshot, which the member keeps.
    /// - Throws: if the program would stop.
    func interpret(_ inputs: inout [ApplyInput], by member: SimulatedMember) throws
        -> [Bytes: Bytes]?
    {
        guard member.release.program == .etcd else { return nil }
        var received: [Bytes: Bytes]?
        for position in inputs.indices {
            switch inputs[position] {
            case .entries(let entries):
                inputs[position] = .entries(try entries.map { try member.release.interpret($0) })
            case .restore(let snapshot):
                try member.release.check(snapshot)
                let path = DatabaseRecords.receivedPath(
                    snapshot.metadata.index, in: SimulatedMember.directory.snapshots)
                // If the disk is too full to hide the records, the production code finds them.
                received = (try? UnknownBucket.take(from: path, on: member.disk))?.rows ?? [:]
            default: break
            }
        }
        return received
    }

    /// Adds a line when the v2 keys of a member change their state.
    func traceV2Keys(of process: SimulatedMember.Process, member: Int) {
        let state = process.v2State
        let text = state.isWritable ? "writable" : state.isCurrent ? "suspended" : "not current"
        if text == process.tracedV2Keys { return }
        process.tracedV2Keys = text
        trace.add(time.now, member, "v2 keys are \(text) after \(process.v3State.appliedIndex)")
    }

    /// Stops the program of a member, and starts another one in its data directory.
    func replace(_ member: SimulatedMember, by release: Release, after nanoseconds: UInt64) throws {
        trace.add(time.now, member.number, "\(member.release) is replaced by \(release)")
        if let process = member.process {
            try checkers.oracle.checkState(
                of: process, member: member.number, "before its release changes")
        }
        member.stop()
        for peer in members { peer.process?.connectivity.disconnect(member.id) }
        member.release = release
        agenda.plan(.restart(member.number), at: time.now + nanoseconds)
    }
}

extension Release {
    /// Returns the output of the apply role with snapshots as etcd writes them.
    func translate(_ output: ApplyOutput) throws -> ApplyOutput {
        switch output {
        case .log(.saveSnapshot(let snapshot)): .log(.saveSnapshot(try write(snapshot)))
        case .consensus(.snapshotReady(let snapshot, let peer)):
            .consensus(.snapshotReady(try write(snapshot), peer: peer))
        default: output
        }
    }
}

extension SimulatedMember {
    /// Hides the v2 keys in the database from the production code of an etcd member.
    ///
    /// - Parameter snapshot: the newest snapshot of the WAL.
    /// - Returns: the records for `keepUnknownBucket`.
    func hideV2Keys(_ snapshot: LogIndex) throws(BootstrapError) -> [Bytes: Bytes]? {
        guard release.program == .etcd else { return nil }
        guard disk.capacity == Int.max else {
            // The startup could fail between the two steps.
            throw BootstrapError(description: "No space left for the program")
        }
        let received = DatabaseRecords.receivedPath(
            snapshot, in: SimulatedMember.directory.snapshots)
        do {
            let old = try UnknownBucket.take(from: SimulatedMember.directory.database, on: disk)
            let new = try UnknownBucket.take(from: received, on: disk)
            // The received database replaces an older one now.
            if let new, old.map({ $0.applied < snapshot }) ?? true { return new.rows }
            return old?.rows ?? [:]
        } catch {
            throw BootstrapError(description: "\(error)")
        }
    }
}

extension SimulatedMember.Process {
    func keepUnknownBucket(_ rows: [Bytes: Bytes]) throws(BootstrapError) {
        do throws(BackendError) {
            unknownBucket = try UnknownBucket(rows, in: v3State.backend)
        } catch {
            throw BootstrapError(description: "\(error)")
        }
    }

    /// Keeps the records of a received database, which is in use by now.
    func replaceUnknownBucket(by rows: [Bytes: Bytes]) {
        unknownBucket?.replace(by: rows)
        // If the disk is full, the next commit writes them.
        _ = try? v3State.backend.commit()
    }
}
