//  The JSON of events and errors, identical to etcd's (Protocol/http-v2.md 3).

import JSON
import RuntimeCore

extension V2Event {
    /// Appends the body of a response, with a line feed.
    ///
    /// - Parameters:
    ///   - noValueOnSuccess: omit the nodes if the client knows them from its request.
    ///   - strippingPrefixLength: the length of the prefix to remove from every key, such as that
    ///     of `/1`.
    package func writeJSON(
        into bytes: inout [UInt8], noValueOnSuccess: Bool, strippingPrefixLength: Int
    ) {
        writeAction(into: &bytes)
        if !(noValueOnSuccess && action.isKnownToItsWriter) {
            writeNodes(into: &bytes, .init(prefixLength: strippingPrefixLength, isExact: isExact))
        }
        bytes.append("}\n")
    }

    /// Appends the event in the format of a saved history.
    func writeSavedJSON(into bytes: inout [UInt8]) {
        writeAction(into: &bytes)
        writeNodes(into: &bytes, .init(prefixLength: 0, isExact: true))
        if isRefresh { bytes.append(",\"refresh\":true") }
        bytes.append(UInt8(ascii: "}"))
    }

    func writeAction(into bytes: inout [UInt8]) {
        bytes.append("{\"action\":\"")
        bytes.append(action.text)
        bytes.append(UInt8(ascii: "\""))
    }

    private func writeNodes(into bytes: inout [UInt8], _ style: V2NodeView.Style) {
        bytes.append(",\"node\":")
        node.writeJSON(into: &bytes, style)
        if let previous {
            bytes.append(",\"prevNode\":")
            previous.writeJSON(into: &bytes, style)
        }
    }
}

extension V2Event.Action {
    fileprivate var text: StaticString {
        switch self {
        case .get: "get"
        case .set: "set"
        case .create: "create"
        case .update: "update"
        case .delete: "delete"
        case .expire: "expire"
        case .compareAndSwap: "compareAndSwap"
        case .compareAndDelete: "compareAndDelete"
        }
    }

    var isKnownToItsWriter: Bool {
        switch self {
        case .set, .create, .update, .compareAndSwap: true
        case .get, .delete, .expire, .compareAndDelete: false
        }
    }
}

extension V2NodeView {
    /// How keys and values are written.
    struct Style {
        /// The length of the prefix to remove from every key.
        let prefixLength: Int
        let isExact: Bool

        var invalid: InvalidUTF8 { isExact ? .kept : .replaced }
    }

    func writeJSON(into bytes: inout [UInt8], _ style: Style) {
        writeKey(into: &bytes, style)
        if let value {
            bytes.append("\"value\":\"")
            bytes.appendEscaped(value, invalid: style.invalid)
            bytes.append("\",")
        }
        writeAttributes(into: &bytes)
        if !nodes.isEmpty {
            bytes.append("\"nodes\":[")
            for child in nodes {
                child.writeJSON(into: &bytes, style)
                bytes.append(UInt8(ascii: ","))
            }
            bytes[bytes.count - 1] = UInt8(ascii: "]")
            bytes.append(UInt8(ascii: ","))
        }
        writeIndexes(into: &bytes)
    }

    /// Appends the opening brace of the node's JSON object, and its key.
    func writeKey(into bytes: inout [UInt8], _ style: Style) {
        bytes.append(UInt8(ascii: "{"))
        let shownKey = key.count >= style.prefixLength ? key.dropFirst(style.prefixLength) : key
        if !shownKey.isEmpty {
            bytes.append("\"key\":\"")
            bytes.appendEscaped(shownKey, invalid: style.invalid)
            bytes.append("\",")
        }
    }

    func writeAttributes(into bytes: inout [UInt8]) {
        if isDirectory { bytes.append("\"dir\":true,") }
        if let expiration {
            bytes.append("\"expiration\":\"")
            CivilDate(expiration).write(into: &bytes)
            bytes.append("\",")
        }
        if ttl != 0 {
            bytes.append("\"ttl\":")
            bytes.appendDecimal(signed: ttl)
            bytes.append(UInt8(ascii: ","))
        }
    }

    /// Appends the node's indexes, and the closing brace of its JSON object.
    func writeIndexes(into bytes: inout [UInt8]) {
        if modifiedIndex != 0 {
            bytes.append("\"modifiedIndex\":")
            bytes.appendDecimal(modifiedIndex)
            bytes.append(UInt8(ascii: ","))
        }
        if createdIndex != 0 {
            bytes.append("\"createdIndex\":")
            bytes.appendDecimal(createdIndex)
            bytes.append(UInt8(ascii: ","))
        }
        // Each member ends with a comma; remove the last one.
        if bytes.last == UInt8(ascii: ",") { bytes.removeLast() }
        bytes.append(UInt8(ascii: "}"))
    }
}

extension V2Error {
    /// Appends the body of a response, with a line feed. Removes the prefix from a cause that is a
    /// path; a cause that is shorter than the prefix is unchanged.
    package func writeJSON(into bytes: inout [UInt8], strippingPrefixLength: Int) {
        bytes.append("{\"errorCode\":")
        bytes.appendDecimal(signed: Int64(code.rawValue))
        bytes.append(",\"message\":")
        JSONValue.writeString(Bytes(message), into: &bytes)
        let text = Bytes(cause)
        let isPrefixed = text.count >= strippingPrefixLength && cause.utf8.first == V2Path.slash
        let shown = isPrefixed ? text.dropFirst(strippingPrefixLength) : text
        if !shown.isEmpty {
            bytes.append(",\"cause\":\"")
            // If a key was not valid UTF-8, `cause` already contains replacement characters.
            bytes.appendEscaped(shown, invalid: .repaired)
            bytes.append(UInt8(ascii: "\""))
        }
        bytes.append(",\"index\":")
        bytes.appendDecimal(index)
        bytes.append("}\n")
    }
}
