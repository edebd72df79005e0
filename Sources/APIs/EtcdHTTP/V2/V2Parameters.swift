//  The parameters of a v2 request: the first value of each known name, the body before the query.

import EtcdNet
import RuntimeCore

/// The parameter names of the v2 API.
enum V2Parameter: Int, CaseIterable {
    case value, ttl, dir, recursive, sorted, quorum, wait, waitIndex, stream
    case prevValue, prevIndex, prevExist, refresh, noValueOnSuccess

    private static let names: [String] = allCases.map(\.name)

    init?(name: Bytes) {
        guard let position = Self.names.firstIndex(where: name.equals) else { return nil }
        self.init(rawValue: position)
    }

    var name: String { "\(self)" }
}

struct V2Parameters {
    private var values: [Bytes?] = []
    /// The error in body or query; that of the body takes precedence.
    private(set) var failure: TargetError?

    /// - Parameter form: the body if it is a form, otherwise empty.
    init(form: Bytes, query: Bytes) {
        if form.isEmpty, query.isEmpty { return }
        values = Array(repeating: nil, count: V2Parameter.allCases.count)
        read(form)
        read(query)
    }

    subscript(parameter: V2Parameter) -> Bytes? {
        values.isEmpty ? nil : values[parameter.rawValue]
    }

    var isEmpty: Bool { values.isEmpty }

    private mutating func read(_ text: Bytes) {
        if text.isEmpty { return }
        let form = FormFields(text)
        for field in form.fields {
            guard let parameter = V2Parameter(name: field.name) else { continue }
            if values[parameter.rawValue] == nil { values[parameter.rawValue] = field.value }
        }
        failure = failure ?? form.error
    }

    // MARK: typed access, with etcd's errors

    /// Returns a boolean parameter, or false if it is absent. An empty value is an error.
    func flag(_ parameter: V2Parameter) throws(V2ParameterFault) -> Bool {
        guard let text = self[parameter] else { return false }
        guard let value = V2Parameters.boolean(text) else { throw .invalidField(parameter) }
        return value
    }

    func optionalFlag(_ parameter: V2Parameter) throws(V2ParameterFault) -> Bool? {
        self[parameter] == nil ? nil : try flag(parameter)
    }

    /// Returns a numeric parameter, or 0 if it is absent.
    func number(_ parameter: V2Parameter) throws(V2ParameterFault) -> UInt64 {
        guard let text = self[parameter] else { return 0 }
        guard let value = V2Parameters.unsigned(text) else { throw .notANumber(parameter) }
        return value
    }

    /// Accepts the same spellings as Go's `strconv.ParseBool`.
    static func boolean(_ text: Bytes) -> Bool? {
        switch text.text {
        case "1", "t", "T", "TRUE", "true", "True": true
        case "0", "f", "F", "FALSE", "false", "False": false
        default: nil
        }
    }

    /// Parses a number of decimal digits only. Returns `nil` for other text, and beyond 64 bits.
    static func unsigned(_ text: Bytes) -> UInt64? {
        if text.isEmpty { return nil }
        var value: UInt64 = 0
        for position in 0..<text.count {
            let digit = text[position] &- UInt8(ascii: "0")
            guard digit < 10 else { return nil }
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, overflowed) = product.addingReportingOverflow(UInt64(digit))
            if overflow || overflowed { return nil }
            value = sum
        }
        return value
    }
}

enum V2ParameterFault: Error {
    case invalidField(V2Parameter)
    case notANumber(V2Parameter)
}
