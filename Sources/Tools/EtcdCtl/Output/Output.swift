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

    /// Writes a response with keys, whose text may be long. `addSimple` and `addFields` add
    /// to the text that is printed, and may print its beginning.
    func show<Message: ProtobufMessage>(
        _ message: Message, header: ResponseHeader?, addSimple: (inout OutputText) -> Void,
        addFields: (inout OutputText) -> Void, json: (() -> OutputText)? = nil,
        table: (() -> Table)? = nil
    ) throws(ToolError) {
        var text = OutputText()
        switch format {
        case .simple: addSimple(&text)
        case .fields:
            text = fields(of: header)
            addFields(&text)
        case .json, .protobuf, .table:
            try show(
                message, header: header, simple: OutputText.init, fields: nil, json: json,
                table: table)
        }
        text.print()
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

    func lease(_ id: Int64) -> OutputText { isHex ? "\(LeaseText.text(id))" : "\(id)" }

    /// Adds a key with its value in the format `simple`.
    func addSimple(_ pair: KeyValue, to text: inout OutputText) {
        if !showsValuesOnly { text.add(line: pair.key, isHex: isHex) }
        text.add(line: pair.value, isHex: isHex)
        text.printIfLong()
    }

    /// Adds a key and its value in the format `fields`.
    ///
    /// - Parameter prefix: put before each field name, such as `Prev`.
    func addFields(_ pair: KeyValue, prefix: StaticString = "", to text: inout OutputText) {
        func add(_ name: StaticString, _ number: Int64) {
            text.add(field: name, prefix: prefix) { $0.appendDecimal(signed: number) }
        }
        text.add(field: "Key", prefix: prefix) { GoString.quote(pair.key, into: &$0) }
        add("CreateRevision", pair.createRevision)
        add("ModRevision", pair.modRevision)
        add("Version", pair.version)
        text.add(field: "Value", prefix: prefix) { GoString.quote(pair.value, into: &$0) }
        if isHex {
            text.add(field: "Lease", prefix: prefix) { $0 += lease(pair.lease).bytes }
        } else {
            add("Lease", pair.lease)
        }
        text.printIfLong()
    }
}

extension OutputText.StringInterpolation {
    mutating func appendInterpolation(json message: some ProtobufMessage) {
        GoJSONWriter.write(message, into: &bytes)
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
