//  The `.env` file of a team or of the administrator.

import EtcdConfig
import RuntimeCore

/// One file for shells, systemd, Docker, Compose and Kubernetes.
///
/// All but the shell accept only `KEY=VALUE`, and Docker and Kubernetes keep quotes as text. So the
/// shell's commands stand in a line that is an assignment for the others.
enum ClientVariables {
    private static let userKey: String = "ETCDCTL_USER"

    /// - Parameter user: `NAME:PASSWORD`.
    static func text(endpoints: [String], directory: String, holder: String, user: String?)
        -> String
    {
        var variables = [
            ("API", "3"), ("ENDPOINTS", endpoints.joined(separator: ",")),
            ("CACERT", "\(directory)/ca.crt"), ("CERT", "\(directory)/\(holder).crt"),
            ("KEY", "\(directory)/\(holder).key"),
        ].map { (key: "ETCDCTL_\($0)", value: $1) }
        if let user { variables.append((userKey, user)) }
        // If a value needs quotes, the shell takes all from the first line, and reads no further.
        let isPlain = variables.allSatisfy { needsNoQuotes($0.value) }
        // The last name is for a line that the team adds.
        let exports =
            variables.map { isPlain ? $0.key : "\($0.key)=\($0.value.shellWord)" }
            + (user == nil ? [userKey] : [])
        let commands =
            (isPlain ? "" : "# A shell reads only the next line.\n")
            + "FOR_SHELLS=1 unset \(userKey) ETCDCTL_PASSWORD; export "
            + exports.joined(separator: " ") + (isPlain ? "" : "; return")
        return ([commands] + variables.map { "\($0)=\($1)" }).map { $0 + "\n" }.joined()
    }

    static let portabilityRule: String =
        "has $, \\ or a blank before #, which Compose or systemd would change in a .env file"

    static func isPortable(_ value: String) -> Bool {
        !value.contains(where: "$\\".contains) && !value.contains(" #")
    }

    private static func needsNoQuotes(_ value: String) -> Bool {
        !value.contains(":~")
            && value.unicodeScalars.allSatisfy {
                $0.properties.isAlphabetic || "0123456789/._-:@,%+=~[]".unicodeScalars.contains($0)
            }
    }

    /// Returns the password that the operator has written into a file; `nil` if it has `known`.
    static func editedPassword(in file: [UInt8], user: String, known: String?) -> String? {
        let lines = String(file: file).split(whereSeparator: \.isNewline)
            .map { $0.trimmingPrefix("export ") }
        guard let line = lines.last(where: { $0.hasPrefix("\(userKey)=") }),
            line != "\(userKey)=\(user):\(known ?? "")",
            let value = (try? KeyValueDocument(Array(line.utf8)))?.values[userKey],
            value.hasPrefix("\(user):"), value.printable == value
        else { return nil }
        let password = String(value.dropFirst(user.count + 1))
        return password.isEmpty || password == known ? nil : password
    }
}
