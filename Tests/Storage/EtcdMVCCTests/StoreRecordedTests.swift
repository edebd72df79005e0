//  Responses of a real etcd (testdata/store/record.py), and the databases that it left.

import EtcdBackend
import EtcdMVCC
import EtcdProto
import Foundation
import JSON
import RuntimeCore
import RuntimePosix
import Scenario
import TestSupport
import Testing

@Suite("Recorded responses and databases", .oneAtATime)
struct StoreRecordedTests {
    @Test(
        "all responses and hashes are equal",
        arguments: try ScenarioRunner.files(in: "testdata/store"))
    func recorded(path: String) throws {
        let client = try RecordedStoreClient(fixture: StoreFixture())
        let mismatches = try ScenarioRunner.run(path) { try client.execute($0) }
        #expect(mismatches.isEmpty, "\(mismatches.map(\.description).joined(separator: "\n\n"))")
    }

    @Test(
        "a database written by etcd gives the same responses to the last requests",
        arguments: ["compactions-3.4", "compactions-3.5", "churn-3.4", "churn-3.5"])
    func databases(name: String) throws {
        let scenario = name.prefix { $0 != "-" }
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("testdata/store")
        let text = try String(
            contentsOf: folder.appendingPathComponent("\(scenario).txt"), encoding: .utf8)
        let commands = try ScenarioFile(text).commands
        let isWrite = { (command: ScenarioCommand) in
            !["hash", "range"].contains(command.name)
        }
        let lastWrite = try #require(commands.lastIndex(where: isWrite))
        let client = try RecordedStoreClient(
            fixture: StoreFixture(
                database: folder.appendingPathComponent("\(name).db").path))
        let queries = commands[(lastWrite + 1)...]
        #expect(!queries.isEmpty)
        for command in queries { #expect(try client.execute(command) == command.expected) }
    }

    @Test("our database has the same content as etcd's after many changes")
    func sameRecords() throws {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("testdata/store")
        let mine = try StoreFixture()
        let client = RecordedStoreClient(fixture: mine)
        let path = folder.appendingPathComponent("churn.txt").path
        _ = try ScenarioRunner.run(path) { try client.execute($0) }
        let theirs = try StoreFixture(
            database: folder.appendingPathComponent("churn-3.5.db").path)
        #expect(mine.content == theirs.content)
        #expect(mine.content.count > 50)
        #expect(mine.reader.currentRevision == theirs.reader.currentRevision)
        #expect(mine.reader.compactRevision == theirs.reader.compactRevision)
        #expect(mine.leases.attached == theirs.leases.attached)
        #expect(!mine.leases.attached.isEmpty)
    }
}

extension StoreFixture {
    /// The records with their values, in order.
    fileprivate var content: [[Bytes]] {
        var content: [[Bytes]] = []
        backend.scan(StoreBuckets.key, from: .empty, to: nil) { key, value in
            content.append([Bytes(Array(key)), Bytes(Array(value))])
            return true
        }
        return content
    }
}

/// Executes a JSON request of the gateway on a store, with keys and values as plain text.
private final class RecordedStoreClient {
    private let fixture: StoreFixture

    init(fixture: StoreFixture) {
        self.fixture = fixture
        fixture.leases.leases = []
    }

    func execute(_ command: ScenarioCommand) throws -> String {
        let plain = try JSONSerialization.jsonObject(
            with: Data(command.input.joined().utf8))
        let encoded = try JSONSerialization.data(withJSONObject: convert(plain, encode))
        let request = try JSONValue.parse(Bytes(Array(encoded)))
        do throws(MVCCError) {
            let result = try result(command.name, request)
            if result.isEmpty { return "done" }
            return try text(result)
        } catch {
            switch error {
            case .leaseNotFound, .keyNotFound: return "error: etcdserver: \(error)"
            default: return "error: etcdserver: mvcc: \(error)"
            }
        }
    }

    private func text(_ result: [UInt8]) throws(MVCCError) -> String {
        guard let object = try? JSONSerialization.jsonObject(with: Data(result)),
            let data = try? JSONSerialization.data(
                withJSONObject: convert(object, decode),
                options: [.sortedKeys, .withoutEscapingSlashes])
        else { return "no JSON" }
        return String(decoding: data, as: UTF8.self)
    }

    private func result(_ name: String, _ request: JSONValue) throws(MVCCError) -> [UInt8] {
        let (store, leases) = (fixture.store, fixture.leases)
        switch name {
        case "put": return json(try store.put(read(request), leases: leases))
        case "delete": return json(try store.deleteRange(read(request), leases: leases))
        case "txn": return json(try store.txn(read(request), leases: leases))
        case "range": return json(try fixture.reader.range(read(request)))
        case "compact":
            let compaction: CompactionRequest = read(request)
            try store.beginCompaction(at: compaction.revision)
            while !store.compactStep(limit: 3) {}
            return json(
                CompactionResponse(
                    header: ResponseHeader(revision: fixture.reader.currentRevision)))
        case "hash":
            let requested: HashKVRequest = read(request)
            var response = try fixture.reader.hashKV(at: requested.revision)
            response.hashRevision = 0
            return json(response)
        case "grant":
            let grant: LeaseGrantRequest = read(request)
            leases.leases.insert(grant.id)
        case "revoke":
            let revoke: LeaseRevokeRequest = read(request)
            let keys = leases.attached.filter { $0.value == revoke.id }.map(\.key)
            try store.deleteKeys(keys, leases: leases)
            leases.leases.remove(revoke.id)
        default: Issue.record("unknown request \(name)")
        }
        return []
    }

    private func read<Message: ProtobufMessage>(_ value: JSONValue) -> Message {
        do { return try Message.read(value, .etcd35) } catch {
            Issue.record("\(error)")
            return Message()
        }
    }

    private func json(_ message: some ProtobufMessage) -> [UInt8] {
        var bytes: [UInt8] = []
        message.writeJSON(into: &bytes)
        return bytes
    }

    private func convert(_ node: Any, _ text: (String) -> String) -> Any {
        if let list = node as? [Any] { return list.map { convert($0, text) } }
        guard let object = node as? [String: Any] else { return node }
        var converted: [String: Any] = [:]
        for (name, value) in object {
            let isText = ["key", "range_end", "value"].contains(name)
            converted[name] =
                (isText ? value as? String : nil).map(text) ?? convert(value, text)
        }
        return converted
    }

    private func encode(_ text: String) -> String {
        Data(text.unicodeScalars.map { UInt8($0.value) }).base64EncodedString()
    }

    private func decode(_ text: String) -> String {
        String(
            String.UnicodeScalarView(
                (Data(base64Encoded: text) ?? Data()).map { Unicode.Scalar($0) }))
    }
}
