//  Power failures at every point of a run of commits.

import Bolt
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct CrashTests {
    /// A database during a run of random commits.
    final class Run {
        let disk = SimulatedDisk()
        let database: Database
        var committed: Model = [:]
        /// Equal to `committed`, except during a commit.
        var next: Model = [:]
        private var changes: Changes
        private var held: [ReadTransaction] = []
        /// Pages to move. They were selected in an earlier state, so some of them have changed
        /// since.
        private var tail: [TailPage] = []

        init(seed: UInt64, pageSize: Int) throws {
            changes = Changes(seed: seed)
            var options = BoltOptions()
            options.pageSize = pageSize
            database = try Database.open(path: "/db", in: disk, options: options)
        }

        func commit(_ number: Int) throws {
            let transaction = database.beginWrite()
            _ = changes.apply(1 + changes.random.below(60), to: transaction, &next)
            if changes.random.oneIn(8) { changes.empty(transaction, &next) }
            transaction.relocate(tail)
            tail = changes.tail(of: database)
            if number % 2 == 0 {
                try transaction.commit()
            } else if let sync = try transaction.commitUnsynced(finished: { _ in }) {
                // Readers see it before it is durable.
                #expect(contents(of: database.readTransactions.pin()) == next)
                if number % 4 == 1 { sync.run() }
                try database.finish(sync)
            }
            committed = next
            // Open read transactions determine which pages are reused.
            if changes.random.oneIn(3) { held.append(database.readTransactions.pin()) }
            if changes.random.oneIn(3), !held.isEmpty { held.removeFirst() }
        }
    }

    @Test("after a crash at any point the last or the new state is complete", arguments: 1...4)
    func everyPoint(seed: UInt64) throws {
        let run = try Run(seed: seed, pageSize: seed % 2 == 0 ? 1024 : 4096)
        var random = RandomSource(seed: seed)
        func check(_ loss: CrashMode?) throws {
            let disk = SimulatedDisk(copying: run.disk)
            if let loss { disk.crash(loss, random: &random) }
            let database = try Database.open(path: "/db", in: disk)
            #expect(database.check() == [])
            let found = contents(of: database.readTransactions.pin())
            #expect(found == run.committed || found == run.next, "\(String(describing: loss))")
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("after")
            transaction.put("after", key: "crash", value: "alive")
            try transaction.commit()
            #expect(database.check() == [])
        }
        run.disk.intercept = { _ in
            // The process is killed, so the disk loses no write.
            for loss in [nil, .drop, .tear, .tear] as [CrashMode?] {
                #expect(throws: Never.self) { try check(loss) }
            }
            return nil
        }
        for number in 0..<18 { try run.commit(number) }
        run.disk.intercept = nil
        try check(.drop)
    }

    @Test(
        "without its newest meta page the database has the previous state",
        arguments: [1024, 4096, 65_536])
    func lostMeta(pageSize: Int) throws {
        let run = try Run(seed: 3, pageSize: pageSize)
        for number in 0..<12 {
            let previous = run.committed
            try run.commit(number)
            let disk = SimulatedDisk(copying: run.disk)
            // The empty database has transaction 1.
            disk["/db"]![number % 2 * pageSize + 16 + 48] ^= 1
            let database = try Database.open(path: "/db", in: disk)
            #expect(database.check() == [])
            #expect(contents(of: database.readTransactions.pin()) == previous)
        }
    }
}
