//  Reads and writes `setup.json`, and names the place of a mistake in it.

import EtcdToolSupport
import FoundationEssentials
import JSON
import RuntimeCore

extension SetupRecord {
    /// - Parameter path: of the file, for errors.
    init(_ bytes: [UInt8], path: String) throws(ToolError) {
        func failure(_ place: String, _ reason: String) -> ToolError {
            ToolError(
                "\(path) is invalid at \(place): \(reason); correct it, or take the file from your "
                    + "newest copy of the directory")
        }
        let text = String(file: bytes)
        do throws(JSONError) {
            _ = try JSONValue.parse(Bytes(text))
        } catch {
            let line = text.utf8.prefix(error.offset).count { $0 == UInt8(ascii: "\n") } + 1
            throw failure("line \(line)", error.kind.reason)
        }
        do {
            self = try JSONDecoder().decode(SetupRecord.self, from: Data(text.utf8))
        } catch DecodingError.keyNotFound(let key, let context) {
            throw failure(Self.place(context.codingPath + [key]), "this field is missing")
        } catch DecodingError.typeMismatch(_, let context), DecodingError.valueNotFound(
            _, let context)
        {
            throw failure(Self.place(context.codingPath), "the value has the wrong type")
        } catch DecodingError.dataCorrupted(let context) {
            throw failure(Self.place(context.codingPath), context.debugDescription)
        } catch {
            throw failure("its top level", "\(error)")
        }
        if members.isEmpty { throw failure("members", "the list is empty") }
        if !(0..<1 << 62).contains(generation) { throw failure("generation", "it is out of range") }
        if (try? MemberPlace.name(token)) == nil { throw failure("token", "it is not a name") }
        if let place = members.firstIndex(where: { !$0.place.isValid }) {
            throw failure("members[\(place)].place", "setup would not accept this name or address")
        }
        do throws(ToolError) {
            try MemberPlace.checkDistinct(members.map(\.place))
        } catch {
            throw failure("members", error.message)
        }
        if let place = teams.firstIndex(where: { (try? MemberPlace.name($0.name)) == nil }) {
            throw failure("teams[\(place)].name", "setup would not accept this name")
        }
        let current = ["root"] + members.map(\.user) + teams.map(\.user)
        if let user = retiredUsers.first(where: current.contains) {
            throw failure("retiredUsers", "the user \(user) is in use")
        }
    }

    private static func place(_ path: [any CodingKey]) -> String {
        let steps = path.map { key in key.intValue.map { "[\($0)]" } ?? ".\(key.stringValue)" }
        return path.isEmpty ? "its top level" : String(steps.joined().trimmingPrefix("."))
    }

    func bytes() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        return Array(try encoder.encode(self)) + "\n".utf8
    }
}
