//  Reads committed entries from the WAL of a running member, for a follower that lacks them.
//
//  The WAL is not the Raft log: it also has entries that a later leader has overwritten, or that a
//  received snapshot has replaced. For example, the records
//
//      entry 7 (term 2), entry 8 (term 2), entry 8 (term 3), entry 9 (term 3), commit 9
//
//  contain the wrong entry 8 first. So the reader scans ahead until a hard state shows that an
//  entry is committed, notes where the valid entries are, and only then reads them.

import EtcdProto
package import Raft
package import RuntimeCore

/// Reads the entries of one follower, in consecutive calls on any thread. It keeps only positions
/// between the calls, and neither entries nor open files.
package struct WALEntryReader: Sendable {
    package enum Failure: Error, Sendable, Equatable {
        /// The WAL no longer has the entries, or has never had them.
        case missing
        /// The segment with this sequence number is corrupted.
        case corrupted(segment: UInt64, reason: String)
        /// A file cannot be read, for a reason that does not prove corruption.
        case unreadable(String)
    }

    /// About how many bytes of the WAL follow the first entry of the last read, that one included.
    package private(set) var remainingBytes = 0
    private var map = EntryMap(from: .max)

    package init() {}

    /// Returns the first entries that `request` asks for. Their checksums are verified.
    ///
    /// - Parameter log: must contain the entry `request.through`.
    package mutating func read(
        _ request: EntriesRequest, from log: DurableWAL, in fileSystem: any FileSystem
    ) throws(Failure) -> StoredEntries {
        let segments = try SegmentFiles(log, in: fileSystem)
        defer { segments.close() }
        var previous = request.after
        var run = try findRun(of: previous, for: request, in: segments)
        while run.term > request.termMax {
            previous = run.first - 1
            run = try findRun(of: previous, for: request, in: segments)
        }
        let entries = try entries(after: previous, for: request, in: segments)
        if entries.isEmpty { throw .missing }
        return StoredEntries(previousTerm: run.term, entries: entries)
    }

    /// Returns the run that contains the entry at `index`. Scans until enough of the entries after
    /// it are known to be committed.
    private mutating func findRun(
        of index: LogIndex, for request: EntriesRequest, in segments: SegmentFiles
    ) throws(Failure) -> EntryMap.Run {
        guard let first = segments.names.last(where: { $0.firstIndex <= index }) else {
            throw .missing
        }
        map.begin(at: first.sequence)
        while map.committed < request.through, !map.hasCommitted(request.bytesMax, after: index) {
            // No record can follow that replaces what the caller knows to be committed.
            if try !map.scan(segments) { map.confirm(request.through) }
        }
        guard index <= map.lastIndex, let run = map.runs.last(where: { $0.first <= index }) else {
            throw .missing
        }
        return run
    }

    private mutating func entries(
        after previous: LogIndex, for request: EntriesRequest, in segments: SegmentFiles
    ) throws(Failure) -> [Entry] {
        var entries: [Entry] = []
        var next = previous.next
        var bytes = 0
        let end = min(request.through, map.committed, map.lastIndex).next
        for (run, runEnd) in zip(map.runs, map.runs.dropFirst().map(\.first) + [end]) {
            var position = run.position
            while next < min(runEnd, end) {
                guard let (record, start) = try segments.read(at: &position) else { throw .missing }
                guard record.kind == .entry, var entry = try? Entry(decoding: record.data),
                    entry.index == next
                else { continue }
                bytes += entry.sizeEstimateBytes
                if entries.isEmpty {
                    remainingBytes = segments.log.bytes(from: start)
                } else if bytes > request.bytesMax {
                    return entries
                }
                // Copied, because the slice would retain a whole chunk of the file.
                entry.data = Bytes(entry.data.array)
                entries.append(entry)
                next = next.next
            }
        }
        return entries
    }
}

/// Where the valid entries are in the part of the WAL that has been scanned.
private struct EntryMap: WALRecordReceiver, Sendable {
    /// Consecutive entries of one term in one segment. A run ends before the first entry of the
    /// next run. The position of a received snapshot counts as an entry.
    struct Run {
        let first: LogIndex
        let term: Term
        /// The position of the record of `first`.
        let position: LogPosition
    }

    /// A new run begins after this many bytes, so that a read need not skip more.
    private static let runBytes = 128 << 10

    var metadata: Bytes?
    var hardState = HardState.initial
    private(set) var runs: [Run] = []
    /// The last entry of the last run.
    private(set) var lastIndex = LogIndex(0)
    private var confirmed = LogIndex(0)
    private var firstSegment: UInt64
    /// Where the scan continues, and where its last record has begun.
    private var position: LogPosition
    private var recordStart: LogPosition
    private var termMax = Term(0)

    init(from segment: UInt64) {
        firstSegment = segment
        position = LogPosition(segment: segment)
        recordStart = position
    }

    /// No later record changes the entries up to this index.
    var committed: LogIndex { max(hardState.commit, confirmed) }

    mutating func confirm(_ index: LogIndex) { confirmed = index }

    /// Makes a segment the first one of the map. Starts a new scan unless the map has reached it.
    mutating func begin(at segment: UInt64) {
        guard segment != firstSegment else { return }
        if segment < firstSegment || segment > position.segment { self = EntryMap(from: segment) }
        firstSegment = segment
        runs.removeAll { $0.position.segment < segment }
    }

    /// Returns whether about `bytes` of committed entries follow the entry at `index`.
    func hasCommitted(_ bytes: Int, after index: LogIndex) -> Bool {
        let later = runs.lazy.filter { $0.first > index && $0.first <= committed }.map(\.position)
        guard let first = later.first, let last = later.last else { return false }
        return first.segment != last.segment || last.offset - first.offset >= bytes
    }

    /// Scans about one more run. Returns false if it has reached the end of the durable records.
    mutating func scan(_ segments: SegmentFiles) throws(WALEntryReader.Failure) -> Bool {
        termMax = segments.log.term
        let begin = position
        while position.segment == begin.segment, position.offset < begin.offset + Self.runBytes {
            var next = position
            guard let (record, start) = try segments.read(at: &next) else { return false }
            recordStart = start
            if let problem = take(record) { throw segments.corruption(at: start, problem) }
            position = next
        }
        return true
    }

    mutating func take(_ entry: Entry) -> String? {
        // The checksum does not cover the type of a record, and a single flipped bit turns a hard
        // state into an entry, whose term is the vote.
        guard entry.term > 0, entry.term <= termMax else {
            return "a record has the type of an entry, but other content"
        }
        let last = exchange(&lastIndex, with: entry.index)
        if entry.index > last.next {
            runs = []
        } else if entry.index <= last {
            runs.removeAll { $0.first >= entry.index }
        } else if let run = runs.last, run.term == entry.term,
            run.position.segment == recordStart.segment,
            recordStart.offset < run.position.offset + Self.runBytes
        {
            return nil
        }
        runs.append(Run(first: entry.index, term: entry.term, position: recordStart))
        return nil
    }

    mutating func take(_ snapshot: WALSnapshot) -> String? {
        // A member saves its own snapshots only at committed entries. A received snapshot replaces
        // the whole Raft log, and the commit index after it says nothing about the entries before.
        // Old releases of etcd write that commit index first, so the term is compared, too.
        let run = snapshot.index <= lastIndex ? runs.last { $0.first <= snapshot.index } : nil
        if snapshot.index > hardState.commit || run?.term ?? snapshot.term != snapshot.term {
            runs = [Run(first: snapshot.index, term: snapshot.term, position: recordStart)]
            lastIndex = snapshot.index
        }
        return nil
    }
}

/// The segments of a WAL during one read, of which at most one is open.
private final class SegmentFiles {
    typealias Failure = WALEntryReader.Failure

    let log: DurableWAL
    let names: [SegmentName]
    private let directory: WALDirectory
    private var open: (sequence: UInt64, file: any File, reader: SegmentReader)?

    init(_ log: DurableWAL, in fileSystem: any FileSystem) throws(Failure) {
        self.log = log
        directory = WALDirectory(fileSystem: fileSystem, path: log.directory)
        do throws(FileError) {
            names = try directory.segments()
        } catch {
            throw .unreadable("\(error)")
        }
    }

    func close() { open.take()?.file.close() }

    /// Returns the next record with its position, and advances `position` past it. Returns `nil` at
    /// the end of the durable records.
    func read(at position: inout LogPosition) throws(Failure) -> (WALRecord, start: LogPosition)? {
        while position != log.end, position.segment <= log.end.segment {
            let start = position
            let step: LogPosition.Step
            do throws(FileError) {
                if open?.sequence != start.segment { try open(start.segment) }
                step = try position.advance(with: &open!.reader, upTo: log.end)
            } catch {
                if error.kind == .notFound { throw .missing }
                throw error.isUnreadable
                    ? corruption(at: start, "\(error)") : .unreadable("\(error)")
            }
            switch step {
            case .record(let record): return (record, start)
            case .invalid(let reason): throw corruption(at: start, reason)
            case .endOfSegment: break
            }
        }
        return nil
    }

    private func open(_ sequence: UInt64) throws(FileError) {
        close()
        let file = try directory.fileSystem.open(path(of: sequence), .read, permissions: 0)
        do throws(FileError) {
            open = (sequence, file, try SegmentReader(path: file.path, file: file))
        } catch {
            file.close()
            throw error
        }
    }

    /// Returns the path of a segment, or a path that does not exist if the segment is missing.
    private func path(of sequence: UInt64) -> String {
        let name = names.last { $0.sequence == sequence }
        return directory.path(of: name ?? SegmentName(sequence: sequence, firstIndex: 0))
    }

    func corruption(at position: LogPosition, _ reason: String) -> Failure {
        let error = WALError.corrupt(path(of: position.segment), at: position.offset, reason)
        return .corrupted(segment: position.segment, reason: error.description)
    }
}

extension DurableWAL {
    /// Returns about how many durable bytes follow a position.
    fileprivate func bytes(from position: LogPosition) -> Int {
        max(0, Int(end.segment - position.segment) * segmentBytes + end.offset - position.offset)
    }
}
