//  Compares the state of a member with the Raft log: at every startup, after received snapshots,
//  before crashes and at the end.

import EtcdBackend
import EtcdLease
import EtcdMVCC
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

extension KVOracle {
    /// The database must contain all entries up to its applied index, and no later ones. A member
    /// with corrupted files may instead notice that it cannot read them.
    mutating func checkState(
        of process: SimulatedMember.Process, member: Int, _ occasion: String
    ) throws {
        do {
            try compare(process.v3State, member: member, occasion)
        } catch {
            guard process.mayBeCorrupted, process.replica.v3.backend.corruption != nil else {
                throw error
            }
        }
    }

    mutating func compare(_ v3State: V3State, member: Int, _ occasion: String) throws {
        let index = v3State.appliedIndex
        func broken(_ what: String) -> Violation {
            Violation(description: "m\(member) \(occasion), applied \(index): \(what)")
        }
        guard index <= self.index else {
            throw broken("nobody has applied more than \(self.index)")
        }
        let reader = v3State.store.reader
        let revision = revision(at: index)
        if reader.currentRevision != revision {
            throw broken("revision \(reader.currentRevision) instead of \(revision)")
        }
        if reader.compactRevision != compactRevision(at: index) {
            throw broken(
                "compacted at \(reader.compactRevision) instead of \(compactRevision(at: index))")
        }
        let expected = model.values(in: .everything, at: revision)
        let request = RangeRequest(key: [0], rangeEnd: [0])
        guard let found = try? reader.range(request).kvs else {
            throw broken("its keys cannot be read")
        }
        if Array(found) != expected {
            throw broken("holds \(found.text) instead of \(KeyValueList(expected).text)")
        }
        let leases = v3State.lessor.leases().sorted()
        if leases != self.leases(at: index) {
            throw broken("has leases \(leases) instead of \(self.leases(at: index))")
        }
        if let difference = auth(at: index).difference(from: v3State.auth) {
            throw broken(difference)
        }
        for lease in leases {
            let keys = try v3State.lessor.keys(of: lease)
            let wanted = expected.filter { $0.lease == lease }.map(\.key)
            if keys != wanted {
                throw broken("lease \(lease) has \(keys.map(\.text)), not \(wanted.map(\.text))")
            }
        }
        try compareHash(of: reader, member: member)
    }

    private mutating func compareHash(of reader: StoreReader, member: Int) throws {
        let response: HashKVResponse
        do {
            response = try reader.hashKV(at: 0)
        } catch {
            throw Violation(description: "m\(member) cannot hash its keys: \(error)")
        }
        try compare(response, revision: reader.currentRevision, member: member)
    }
}

/// Checks the files at startup.
enum StartChecks {
    /// The pages of the database must be valid, and it must not be ahead of its WAL.
    static func check(_ process: SimulatedMember.Process, member: Int) throws {
        let problems =
            process.mayBeCorrupted ? [] : process.v3State.backend.committedSnapshot().check()
        if !problems.isEmpty {
            throw Violation(
                description: "the database of m\(member) is corrupted: "
                    + problems.prefix(5).joined(separator: "; "))
        }
        let applied = process.v3State.appliedIndex
        if applied > process.logEnd, !process.hasFetchedDatabase {
            throw Violation(
                description: "the database of m\(member) holds entries up to \(applied), its WAL "
                    + "ends at \(process.logEnd)")
        }
    }
}

extension Simulation {
    /// Compares all buckets, except for local records of the members.
    func compareDatabases() throws {
        let members = participants
        guard let first = members.first?.process else { return }
        let reference = try hash(of: first)
        for member in members.dropFirst() {
            let process = member.process!
            guard process.v3State.appliedIndex == first.v3State.appliedIndex else { continue }
            if try hash(of: process) != reference {
                throw Violation(
                    description: "the databases of m\(member.number) and m\(members[0].number) "
                        + "differ at index \(process.v3State.appliedIndex): "
                        + difference(process, first))
            }
        }
    }

    /// The first row that differs between two members.
    private func difference(
        _ one: SimulatedMember.Process, _ other: SimulatedMember.Process
    ) -> String {
        for bucket in V3State.buckets {
            let (left, right) = (rows(of: bucket, one), rows(of: bucket, other))
            for key in Set(left.keys).union(right.keys).sorted()
            where left[key] != right[key]
                && !key.withUnsafeBytes({ DatabaseRecords.isVolatile(bucket.name, $0) })
            {
                let texts = [left[key], right[key]].map { $0?.text ?? "nothing" }
                return "\(bucket.name.text)/\(key.text): \(texts[0]), \(texts[1])"
            }
        }
        return "in their buckets"
    }

    private func rows(of bucket: Bucket, _ process: SimulatedMember.Process) -> [Bytes: Bytes] {
        var rows: [Bytes: Bytes] = [:]
        process.replica.v3.backend.view().scan(bucket, from: .empty, to: nil) { key, value in
            rows[Bytes(Array(key))] = Bytes(Array(value))
            return true
        }
        return rows
    }

    /// Returns the hash of the database. Commits first, because a commit writes the configuration.
    private func hash(of process: SimulatedMember.Process) throws -> UInt32 {
        try process.v3State.backend.commit()
        return process.replica.v3.backend.view().hash(ignoring: DatabaseRecords.isVolatile)
    }
}
