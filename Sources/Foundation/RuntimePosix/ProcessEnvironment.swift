//  The environment variables of this process.

import Glibc
package import RuntimeCore

package enum ProcessEnvironment {
    /// The environment variables by name. Entries without a `=` are omitted.
    package static var variables: [String: String] {
        var variables: [String: String] = [:]
        for entry in entries {
            // Searches the bytes, because `=` and a combining mark would form one `Character`.
            guard let equals = entry.utf8.firstIndex(of: UInt8(ascii: "=")) else { continue }
            variables[String(decoding: entry.utf8[..<equals], as: UTF8.self)] = String(
                decoding: entry.utf8[equals...].dropFirst(), as: UTF8.self)
        }
        return variables
    }

    /// All entries, usually of the form `NAME=value`.
    package static var entries: [String] {
        var entries: [String] = []
        var next = environ
        while let entry = next.pointee {
            entries.append(String(cString: entry))
            next += 1
        }
        return entries
    }
}

extension Platform {
    /// The platform of this process.
    package static let current = Platform(environment: ProcessEnvironment.variables)
}
