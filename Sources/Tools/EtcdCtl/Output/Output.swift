//  Writes results in the chosen format: `--write-out` and `--hex`.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import JSON
import RuntimeCore

/// The printer of responses, in the format that `--write-out` selects.
struct Output: Sendable {
    enum Format: String, Sendable, CaseIterable { case fields, json, protobuf, simple, table }

    struct Table: Sendable {
        let headings: [String]
        let rows: [[String]]
    }

    let format: Format
    /// Whether bytes and IDs are shown in hexadecimal (`--hex`).
    let isHex: Bool
    /// Whether the format `simple` omits the keys.
    var showsValuesOnly = false

    init(format: Format, isHex: Bool) {
        self.format = format
        self.isHex = isHex
    }

    init(_ invocation: ToolInvocation) throws(ToolError) {
        guard let format = Format(rawValue: invocation.text("write-out")) else {
            throw ToolError("unsupported output format", exitCode: ToolExit.badFeature)
        }
        self.init(format: format, isHex: invocation.isOn("hex"))
    }

    /// Writes a response in the chosen format. Each closure returns the text for one format.
    ///
    /// - Parameters:
    ///   - fields: the text without the header; `nil` if the command does not support this format.
    ///   - json: if not `nil`, used instead of the JSON form of `message`.
    func show<Message: ProtobufMessage>(
        _ message: Message, header: ResponseHeader?, simple: () -> OutputText,
        fields: (() -> OutputText)?, json: (() -> OutputText)? = nil, table: (() -> Table)? = nil
    ) throws(ToolError) {
        switch format {
        case .simple: simple().print()
        case .json:
            OutputText.line(json?() ?? "\(json: message)").print()
        case .protobuf:
            ToolOutput.write(encoded(message))
        case .fields:
            guard let fields else { throw unsupported }
            var text = self.fields(of: header)
            text.add(fields())
            text.print()
        case .table:
            guard let table = table?() else { throw unsupported }
            ToolOutput.write(ResultTable.text(table.headings, table.rows))
        }
    }

    /// Writes a response that only confirms the request.
    func show<Message: HeaderOnlyResponse>(
        _ message: Message, simple: OutputText, hasFields: Bool = true
    ) throws(ToolError) {
        try show(
            message, header: message.header, simple: { .line(simple) },
            fields: hasFields ? { OutputText() } : nil)
    }

    func encoded(_ message: some ProtobufMessage) -> [UInt8] {
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        return bytes
    }

    var unsupported: ToolError {
        ToolError(
            "\(format.rawValue) not supported as output format", exitCode: ToolExit.badFeature)
    }

    // MARK: Parts of results

    /// The header in the format `fields`.
    func fields(of header: ResponseHeader?) -> OutputText {
        let header = header ?? ResponseHeader()
        var text = OutputText()
        text.add(line: "\"ClusterID\" : \(id(header.clusterID))")
        text.add(line: "\"MemberID\" : \(id(header.memberID))")
        if header.revision > 0 { text.add(line: "\"Revision\" : \(header.revision)") }
        text.add(line: "\"RaftTerm\" : \(header.raftTerm)")
        return text
    }

    /// Formats the ID of a cluster or a member.
    func id(_ id: UInt64) -> OutputText { isHex ? "\(hex: id)" : "\(id)" }

    func lease(_ id: Int64) -> OutputText { isHex ? "\(hex: id, width: 16)" : "\(id)" }

    /// A key with its value in the format `simple`.
    func simple(_ pair: KeyValue) -> OutputText {
        var text = OutputText()
        if !showsValuesOnly { text.add(line: shown(pair.key)) }
        text.add(line: shown(pair.value))
        return text
    }

    private func shown(_ bytes: Bytes) -> OutputText {
        guard isHex else { return "\(bytes)" }
        var text = OutputText()
        for byte in bytes.array { text.add("\\x\(hex: byte, width: 2)") }
        return text
    }

    /// Formats a key and its value in the format `fields`.
    ///
    /// - Parameter prefix: put before each field name, such as `Prev`.
    func fields(_ pair: KeyValue, prefix: String = "") -> OutputText {
        var text = OutputText()
        text.add(line: "\"\(prefix)Key\" : \(quoted: pair.key)")
        text.add(line: "\"\(prefix)CreateRevision\" : \(pair.createRevision)")
        text.add(line: "\"\(prefix)ModRevision\" : \(pair.modRevision)")
        text.add(line: "\"\(prefix)Version\" : \(pair.version)")
        text.add(line: "\"\(prefix)Value\" : \(quoted: pair.value)")
        text.add(line: "\"\(prefix)Lease\" : \(lease(pair.lease))")
        return text
    }
}

extension OutputText.StringInterpolation {
    mutating func appendInterpolation(json message: some ProtobufMessage) {
        appendInterpolation(Bytes(GoJSONWriter.object(message)))
    }

    /// Appends the JSON fields of a message without braces, followed by a comma. Go's client
    /// library embeds such messages in another object.
    mutating func appendInterpolation(embedded message: (some ProtobufMessage)?) {
        let members = message.map { GoJSONWriter.members(of: $0) } ?? []
        appendInterpolation(Bytes(members + (members.isEmpty ? [] : [UInt8(ascii: ",")])))
    }

    mutating func appendInterpolation(json text: String) {
        var output: [UInt8] = []
        JSONValue.writeString(Bytes(text), into: &output)
        appendInterpolation(Bytes(output))
    }

    /// Appends a JSON array. An empty list is written as `null`, as Go writes a nil slice.
    mutating func appendInterpolation<Element>(
        json list: [Element], _ element: (Element) -> OutputText
    ) {
        if list.isEmpty { return appendLiteral("null") }
        appendLiteral("[")
        for (position, each) in list.enumerated() {
            if position > 0 { appendLiteral(",") }
            appendInterpolation(element(each))
        }
        appendLiteral("]")
    }
}
