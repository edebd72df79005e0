//  Content types of request bodies.

import RuntimeCore

enum MediaType {
    static let form = "application/x-www-form-urlencoded"

    /// Returns the part of a content type before the first `;`. As in etcd, it is trimmed and
    /// converted to lower case only if there is a `;`.
    static func essence(of contentType: String) -> String {
        guard let end = contentType.utf8.firstIndex(of: UInt8(ascii: ";")) else {
            return contentType
        }
        return contentType[..<end].trimmed.lowercased()
    }

    /// How Go's form parser treats a body of this type.
    enum FormReading: Equatable {
        case isForm
        case isNone
        /// The header is invalid.
        case malformed
    }

    static func formReading(of contentType: String?) -> FormReading {
        // Without a type, Go assumes application/octet-stream, which is no form.
        guard let contentType, !contentType.isEmpty else { return .isNone }
        if contentType == form { return .isForm }
        let end = contentType.firstIndex(of: ";") ?? contentType.endIndex
        let type = contentType[..<end].trimmed.lowercased()
        let parts = type.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count <= 2, parts.allSatisfy({ !$0.isEmpty && $0.allSatisfy(\.isToken) }),
            hasWellFormedParameters(contentType[end...])
        else { return .malformed }
        return type == form ? .isForm : .isNone
    }

    /// Accepts any number of `; name=token` and `; name="text"`, with different names, and a
    /// trailing semicolon.
    private static func hasWellFormedParameters(_ text: Substring) -> Bool {
        var rest = text.drop(while: \.isBlank)
        var names: Set<String> = []
        while !rest.isEmpty {
            guard rest.removeFirst() == ";" else { return false }
            rest = rest.drop(while: \.isBlank)
            if rest.isEmpty { return true }
            let name = rest.prefix(while: \.isToken)
            rest = rest[name.endIndex...].drop(while: \.isBlank)
            guard !name.isEmpty, rest.first == "=", names.insert(name.lowercased()).inserted else {
                return false
            }
            rest = rest.dropFirst().drop(while: \.isBlank)
            if rest.first == "\"" {
                guard let close = rest.dropFirst().firstIndex(of: "\"") else { return false }
                rest = rest[rest.index(after: close)...]
            } else {
                let value = rest.prefix(while: \.isToken)
                if value.isEmpty { return false }
                rest = rest[value.endIndex...]
            }
            rest = rest.drop(while: \.isBlank)
        }
        return true
    }
}

extension Substring {
    fileprivate var trimmed: String {
        var rest = drop(while: \.isBlank)
        while rest.last?.isBlank == true { rest.removeLast() }
        return String(rest)
    }
}

extension Character {
    fileprivate var isBlank: Bool { self == " " || self == "\t" }

    fileprivate var isToken: Bool {
        guard let byte = asciiValue else { return false }
        return byte > 0x20 && byte < 0x7F && !"()<>@,;:\\\"/[]?=".utf8.contains(byte)
    }
}
