//  Corrupts fsynced data on one member or on a minority, and checks that the members repair it.

import EtcdAdmission
import EtcdBackend
import EtcdDataDirectory
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

final class SimulatedCorruption {
    private static let directory = SimulatedMember.directory
    private static let folders = [directory.wal, directory.snapshots, directory.savedIndex]

    private unowned let cluster: SimulatedCluster
    private var random: RandomSource
    /// For each member, its files at an earlier time. A member that rejoins has another ID.
    private var copies: [MemberID: [String: [UInt8]]] = [:]
    /// The peer URLs of the machines whose files may still be corrupted.
    private var affected: [String] = []

    init(cluster: SimulatedCluster, random: RandomSource) {
        self.cluster = cluster
        self.random = random
        planNext()
    }

    /// Whether each machine runs a voter that could start again from its files.
    var isHealed: Bool {
        affected.isEmpty && cluster.members.count(where: isServing) == cluster.plan.memberCount
    }

    private func isServing(_ member: SimulatedMember) -> Bool {
        guard let process = member.process else { return false }
        return member.isServing && member.start?.local.isRepairing == false
            && process.replica.status.corruption == nil
    }

    private func planNext() {
        cluster.after(UInt64(100 + random.below(1_500)) * 1_000_000) { [self] in
            let serving = cluster.members.filter(isServing)
            affected.removeAll { url in serving.contains { $0.peerURL == url && $0.hasSoundFiles } }
            let unsound = cluster.members.filter { $0.start?.local.isRepairing == true }
            let busy = Set(affected + unsound.map(\.peerURL))
            let choices = serving.filter { !busy.contains($0.peerURL) }
            let limit = max(1, cluster.plan.memberCount / 2)
            if !cluster.isHealed, !choices.isEmpty, busy.count < limit {
                try strike(choices[random.below(choices.count)])
            }
            for member in choices where !affected.contains(member.peerURL) && random.oneIn(2) {
                copies[member.id] = files(of: member)
            }
            planNext()
        }
    }

    private func files(of member: SimulatedMember) -> [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        for folder in Self.folders {
            for name in (try? member.disk.list(folder)) ?? [] {
                files["\(folder)/\(name)"] = member.disk["\(folder)/\(name)"]
            }
        }
        return files
    }

    private func strike(_ member: SimulatedMember) throws {
        if member.process?.replica.status.raftState == .leader {
            cluster.occurrences[.corruptedLeader] += 1
        }
        let isSmall = cluster.plan.memberCount < 3
        let older = !isSmall && random.oneIn(6) ? copies[member.id] : nil
        if older != nil || random.oneIn(3) {
            try cluster.crash(member, restartAfter: UInt64(1 + random.below(1_000)) * 1_000_000)
        }
        // Without a quorum of peers, only a running member can repair its WAL.
        member.corruption.mayNeedOperator =
            isSmall && (!member.isRunning || cluster.plan.corruption?.isOnlyFault == false)
        affected.append(member.peerURL)
        member.corruption.wasCorrupted = true
        member.process?.mayBeCorrupted = true
        // Only a checksum error is repaired without the operator's permission.
        member.settings.clusterState = older == nil ? .new : .auto
        if let older { rollBack(member, to: older) } else { corruptSector(of: member) }
    }

    /// Resets the data directory, or one folder in it, to its older content.
    private func rollBack(_ member: SimulatedMember, to older: [String: [UInt8]]) {
        member.losePower()
        let prefix = random.oneIn(2) ? Self.directory.member : Self.folders[random.below(3)]
        for path in Set(files(of: member).keys).union(older.keys) where path.hasPrefix(prefix) {
            member.disk[path] = nil
            member.disk[path] = older[path]
        }
        cluster.trace.add(cluster.time.now, member.number, "corruption: \(prefix) is rolled back")
        cluster.occurrences[.rolledBack] += 1
    }

    private func corruptSector(of member: SimulatedMember) {
        let disk = member.disk
        let paths = files(of: member).keys.sorted().filter { !disk.syncedSectors(of: $0).isEmpty }
        let database = paths.filter { $0 == Self.directory.database }
        let all: [(kind: Occurrence, paths: [String])] = [
            (.corruptedDatabase, database), (.corruptedDatabase, database),
            (.corruptedWAL, paths.filter { $0.hasSuffix(".wal") }),
            (.corruptedSnapshot, paths.filter { $0.hasSuffix(".snap") }),
            (.corruptedIndex, paths.filter { $0.hasPrefix(Self.directory.savedIndex) }),
        ]
        let target = any(of: all.filter { !$0.paths.isEmpty })
        let path = any(of: target.paths, prefersLast: true)
        let sector = any(
            of: disk.syncedSectors(of: path), prefersLast: target.kind == .corruptedWAL)
        // A single member can rebuild its database from its WAL only until a segment is purged.
        if cluster.plan.memberCount == 1, target.kind == .corruptedDatabase,
            !RepairFiles(Self.directory, in: disk).rebuilds(after: StorageCorruption(.database, ""))
        {
            member.corruption.mayNeedOperator = true
        }
        var bytes = Array(disk[path]![sector])
        let kind = any(of: [Occurrence.flippedBit, .zeroedSector, .misdirected, .unreadableSector])
        switch kind {
        case .flippedBit: bytes[random.below(bytes.count)] ^= 1 << UInt8(random.below(8))
        case .zeroedSector: bytes = bytes.map { _ in 0 }
        case .misdirected:
            let source = random.oneIn(4) ? any(of: paths) : path
            bytes = Array(
                disk[source]![any(of: disk.syncedSectors(of: source))].prefix(bytes.count))
        default: break
        }
        disk.corrupt(path, at: sector.lowerBound, with: kind == .unreadableSector ? nil : bytes)
        cluster.trace.add(
            cluster.time.now, member.number, "corruption: \(kind) at \(sector) of \(path)")
        for occurrence in [target.kind, kind] { cluster.occurrences[occurrence] += 1 }
    }

    /// - Parameter prefersLast: for the newest file or sector, which matters most.
    private func any<Choice>(of choices: [Choice], prefersLast: Bool = false) -> Choice {
        choices[prefersLast && random.oneIn(2) ? choices.count - 1 : random.below(choices.count)]
    }
}

extension SimulatedMember {
    /// Whether a startup from a copy of the disk finds an intact database and everything that the
    /// member has acknowledged. Corruption may remain in free pages and in obsolete files.
    fileprivate var hasSoundFiles: Bool {
        let copy = SimulatedDisk(copying: disk)
        do {
            let opened = try Bootstrap.open(
                Self.directory, in: copy, segmentBytes: plan.segmentBytes)
            try checkPromise(opened)
            let state = try Bootstrap.openV3State(
                Self.directory, in: copy, snapshot: opened.snapshotMetadata,
                cluster: try Bootstrap.restoreState(of: opened, into: V2State()),
                settings: v3Settings, random: RandomSource(seed: 0), savesIndex: true)
            defer { state.backend.close() }
            return opened.tear == nil && opened.snapshotMetadata.index >= diskSnapshot
                && state.backend.check().isEmpty
        } catch {
            return false
        }
    }
}
