//  The parts of `history` and `undo` that need no cluster.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import EtcdTools
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("History and undo", .oneAtATime)
struct UndoTests {
    private func put(_ key: String, at revision: Int64) -> Event {
        Event(kv: KeyValue(key: Bytes(key), modRevision: revision, version: 2))
    }

    private func deletion(_ key: String, at revision: Int64) -> Event {
        Event(type: .delete, kv: KeyValue(key: Bytes(key), modRevision: revision))
    }

    private func summary(_ events: [Event], milliseconds: (Int64) -> Int64) -> [String] {
        let times = events.map {
            RevisionTime(revision: $0.revision, time: milliseconds($0.revision))
        }
        let known = Dictionary(times.map { ($0.revision, $0) }) { first, _ in first }
        return ChangeSummary.all(of: events, times: known).map {
            "\($0.revisionText) \(Bytes($0.text.bytes).text)"
        }
    }

    @Test("a long series of changes is summarized, but ends at a larger change or a pause")
    func series() {
        let events =
            (100..<200).map { put("k\($0)", at: $0) } + ["a", "b"].map { put($0, at: 200) }
            + (201..<302).map { put("beat", at: $0) }
        #expect(
            summary(events) { $0 < 301 ? $0 : 9_000 } == [
                #"100-199 100 keys changed: "k100" ... "k199""#, #"200 2 keys changed: "a", "b""#,
                #"201-300 1 key changed: "beat""#, #"301 1 key changed: "beat""#,
            ])
        #expect(summary(Array(events.prefix(50))) { $0 }.count == 50)
    }

    /// Returns the revisions of the suggested undo, and its prefix if that is narrowed.
    private func suggestion(_ events: [Event], hasTimes: Bool = true, mayNarrow: Bool = true)
        -> String?
    {
        let times = events.map {
            ($0.revision, RevisionTime(revision: $0.revision, time: $0.revision * 100))
        }
        let known = Dictionary(hasTimes ? times : []) { first, _ in first }
        return Loss.largest(in: events, times: known, mayNarrow: mayNarrow).map {
            Reversal.text(of: $0.revisions) + ($0.prefix.map { " " + $0.text } ?? "")
        }
    }

    @Test(
        "the suggested undo covers a burst of changes, and ignores keys with leases",
        arguments: [true, false])
    func largestLoss(hasTimes: Bool) {
        let locks = (0..<9).map { "lock\($0)" }
        var events = locks.map {
            Event(kv: KeyValue(key: Bytes($0), modRevision: 2, version: 1, lease: 7))
        }
        events += [
            deletion("/a", at: 50), deletion("/b", at: 51), put("other", at: 52),
            deletion("/c", at: 53),
        ]
        events += [deletion("d", at: 99)] + locks.map { deletion($0, at: 200) }
        events += (300..<400).map { put("beat", at: $0) }
        #expect(suggestion(events, hasTimes: hasTimes) == "50..53 /")
    }

    @Test("no undo is suggested that would restore nothing")
    func nothingToRestore() {
        let expiry = deletion("a", at: 9)
        #expect(
            Loss.largest(in: [expiry], leased: [Bytes("a")], times: [:], mayNarrow: true) == nil)
        let leasing = Event(kv: KeyValue(key: Bytes("a"), modRevision: 8, version: 2, lease: 7))
        #expect(suggestion([leasing]) == "8" && suggestion([leasing, expiry]) == nil)
        let undone = Event(kv: KeyValue(key: Bytes("a"), modRevision: 10, version: 1))
        #expect(suggestion([expiry, undone]) == nil)
    }

    @Test("the space for values of mixed sizes counts the pages that neighbours share")
    func mixedSizes() {
        #expect(Room.size(ofRecords: (0..<200).map { $0 % 2 == 0 ? 4_000 : 100 }) >= 100 * 8_192)
        #expect(Room.size(ofRecords: Array(repeating: 100, count: 1_000)) < 200_000)
        #expect(Room.size(ofRecords: []) == 0)
    }

    @Test("the suggested undo touches no keys of other revisions")
    func suggestionSparesOthers() {
        func password(at revision: Int64) -> Event { put("/app/db/password", at: revision) }
        #expect(suggestion([deletion("/app/routes/a", at: 5), password(at: 6)]) == "5")
        let overwritten = [put("/app/routes/a", at: 5), put("/app/routes/b", at: 6)]
        #expect(suggestion(overwritten + [password(at: 7)]) == "5..6")
        #expect(suggestion([deletion("k", at: 5), put("k", at: 6), put("k", at: 7)]) == "7")
        var script = (10..<310).map { deletion("/app/routes/\($0)", at: $0) }
        #expect(suggestion(script + [password(at: 310)]) == "10..309")
        script[100] = password(at: 110)
        #expect(suggestion(script) == "10..309 /app/routes/")
        #expect(suggestion(script, mayNarrow: false) == "111..309")
        script[100] = Event(kv: KeyValue(key: Bytes("/app/routes/x"), modRevision: 110, version: 1))
        #expect(suggestion(script) == "111..309")
        script[100].kv?.lease = 7
        #expect(suggestion(script) == "10..309")
    }

    @Test("the suggested undo says which keys it changes, and which it leaves unchanged")
    func suggestionNamesItsScope() throws {
        func loss(_ events: [Event]) throws -> Loss {
            // One second for each revision.
            let times = (1...9).map { ($0, RevisionTime(revision: $0, time: $0 * 1_000)) }
            return try #require(
                Loss.largest(in: events, times: .init(uniqueKeysWithValues: times), mayNarrow: true)
            )
        }
        let routes = ["a", "b", "c", "d"].map { deletion("/r/\($0)", at: 6) }
        let password = Event(kv: KeyValue(key: Bytes("/p"), modRevision: 6, version: 1))
        let few = try loss([deletion("/tokens/leaked", at: 5)] + routes + [password])
        #expect(few.revisions == 6...6 && few.isOneOfSeveral)
        #expect(
            Bytes(few.text.bytes).text
                == #"4 keys deleted: "/r/a", "/r/b", "/r/c", "/r/d"; 1 created: "/p""#)
        let many = try loss((0..<20).map { deletion("/\($0 % 2)/\($0)", at: 5) })
        #expect(Bytes(many.text.bytes).text == #"20 keys deleted in "/0/", "/1/""#)
        #expect(!many.isOneOfSeveral)
    }

    @Test("a reversal reverts only its revisions, also from its file")
    func reversal() throws {
        // The steps of each key in revisions 4 to 8: a value, `-` for a deletion, `L` for a value
        // with a lease, or a blank. Revisions 5 and 6 are reverted.
        let steps = [
            "changed": "ab   ", "twice": "abc  ", "deleted": "a -  ", "created": " a   ",
            "recreated": "a-b  ", "transient": " a-  ", "restored": "ab a ", "gone": " a - ",
            "later": "a  b ", "earlier": "a    ", "new": "   a ", "again": "ab c ",
            "back": "ab cb", "removed": "ab - ", "returned": "a- b-", "edited": " a b ",
            "expired": "aL - ", "bound": "aL   ", "service": " L   ", "dead": "L-   ",
        ]
        var (old, present, events) = (KeySet(), KeySet(), [Event]())
        for revision in Int64(4)...8 {
            for (name, text) in steps {
                let step = Array(text.utf8)[Int(revision) - 4]
                if step == UInt8(ascii: " ") { continue }
                let pair = KeyValue(
                    key: Bytes(name), modRevision: revision, value: [step],
                    lease: step == UInt8(ascii: "L") ? 7 : 0)
                let isDeleted = step == UInt8(ascii: "-")
                present.pairs[pair.key] = isDeleted ? nil : pair
                if revision > 4 { events.append(Event(type: isDeleted ? .delete : .put, kv: pair)) }
            }
            if revision == 4 { old = present }
        }
        #expect(Reversal(of: 9...9, old: present, events: []) == nil)
        let reversal = try #require(Reversal(of: 5...6, old: old, events: events))
        let attempt = KeyFile.Attempt(
            cluster: "c", range: KeyArguments(key: [0], end: [0]), isV2: false,
            start: reversal.start)
        let file = try KeyFile(KeyFile(keys: reversal.wanted, attempt: attempt).bytes, name: "file")
        for plan in [
            UndoPlan(old: reversal.wanted, present: present, start: reversal.start),
            UndoPlan(old: file.keys, present: present, start: file.attempt?.start),
        ] {
            let changes: [String] = plan.changes.map { "\($0.key.text) \($0.value?.text ?? "-")" }
            #expect(
                changes == [
                    "created -", "bound a", "changed a", "deleted a", "recreated a", "twice a",
                ])
            #expect(
                plan.conflicts.map(\.text) == [
                    "again", "back", "edited", "expired", "removed", "returned",
                ])
            #expect(plan.leased.map(\.text) == ["dead", "service"])
        }
    }

    @Test("--revision takes one revision or an ascending range")
    func revisions() throws {
        #expect(try ["5", "5..9", "5-9"].map(Reversal.revisions) == [5...5, 5...9, 5...9])
        for text in ["", "0", "-1", "9..5", "5..", "..5", "5...9", "5..7..9", "5,9", "1m ago"] {
            #expect(throws: ToolError.self) { try Reversal.revisions(text) }
        }
    }

    /// Parses a command line of the client.
    private func invocation(_ line: String) throws -> ToolInvocation {
        var root = V3Program.root
        root.subcommands += V3Program.additions(BackupKeys.reader)
        var path = ToolPath(root: root)
        let rest = try path.resolve(line.split(separator: " ").map { String($0) })
        let parsed = try path.parse(rest)
        let invocation = try #require(parsed)
        try path.check(invocation)
        return invocation
    }

    @Test(
        "a range needs a flag, and the word after a switch is not taken for a key",
        arguments: [
            ("undo /cfg/a --to 5 --yes true", "write --yes, --yes=true or --yes=false"),
            ("undo --yes true /cfg/a --to 5", "--yes is a boolean flag"),
            ("undo --to 5 --yes false", "\"false\" belongs after --"),
            ("undo /a --to 5 -y 1", "--yes is a boolean flag"),
            ("undo /a --to 5 --dry-run False", "--dry-run is a boolean flag"),
            ("history --prefix true", "--prefix is a boolean flag"),
            ("import file --yes no", "--yes is a boolean flag"),
            ("import --yes true", "is a boolean flag"),
            ("undo /a /b --to 5", "--range-end"), ("history /a /b", "--range-end"),
            ("export -- /a /b", "--range-end"), ("import a b", "unexpected argument \"b\""),
            ("export /b --range-end /a", "must follow"), ("export /b --range-end=", "must follow"),
            ("export --prefix /a --range-end /b", "only one of"),
        ])
    func rejectedKeys(line: String, reason: String) {
        let error = #expect(throws: (any Error).self) {
            try KeyArguments(requiredBy: try invocation(line))
        }
        let message = (error as? ToolError)?.message ?? (error as? ValueError)?.description
        #expect(message?.contains(reason) == true)
    }

    @Test("flags name ranges and unusual keys, and etcd's commands keep their syntax")
    func acceptedKeys() throws {
        for (line, key, end) in [
            ("undo /a --range-end /b --yes=true", "/a", "/b"), ("undo --prefix 1", "1", "2"),
            ("undo --prefix -- true", "true", "truf"), ("history true", "true", ""),
        ] {
            let keys = try KeyArguments(requiredBy: try invocation(line))
            #expect(keys == KeyArguments(key: Bytes(key), end: Bytes(end)))
        }
        #expect(try invocation("get /a --keys-only true").arguments == ["/a", "true"])
    }

    @Test("keys in suggested commands keep their bytes")
    func quoting() {
        #expect(Bytes("\u{9B}\u{202E}").shellText == #"$'\xc2\x9b\xe2\x80\xae'"#)
        #expect(Bytes("it's").shellText == #"'it'\''s'"#)
        #expect(Bytes([0x2F, 0xFF, 0x0A, 0x27]).shellText == #"$'/\xff\x0a\x27'"#)
    }

    @Test("a resumed undo skips keys that were changed or deleted, but not keys that have expired")
    func resumption() throws {
        var old = KeySet(revision: 5)
        for key in ["changed", "deleted", "expired", "open", "\u{0}"].map({ Bytes($0) }) + [[0xFF]]
        {
            old.pairs[key] = KeyValue(key: key, value: key)
        }
        let attempt = KeyFile.Attempt(
            cluster: "c", range: KeyArguments(key: [0], end: [0xFF, 0]), isV2: false,
            start: UndoPlan.Start(revision: 9, found: [Bytes("changed"), Bytes("deleted")]))
        let file = try KeyFile(KeyFile(keys: old, attempt: attempt).bytes, name: "file")
        #expect(file.keys.pairs == old.pairs && file.attempt?.range == attempt.range)
        var present = KeySet(revision: 12)
        for (key, revision) in [("changed", 10), ("new", 11), ("open", 9), ("unwanted", 7)] {
            present.pairs[Bytes(key)] = KeyValue(key: Bytes(key), modRevision: Int64(revision))
        }
        let plan = UndoPlan(old: file.keys, present: present, start: file.attempt?.start)
        #expect(plan.conflicts.map(\.text) == ["changed", "deleted", "new"])
        #expect(
            plan.changes.map(\.key) == [
                Bytes("unwanted"), [0], Bytes("expired"), Bytes("open"), [0xFF],
            ])
    }
}
