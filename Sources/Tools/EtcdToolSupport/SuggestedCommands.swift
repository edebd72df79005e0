//  Builds the commands that a tool suggests. The user can paste them, and they connect to the same
//  cluster.

import CommandLineParser
import EtcdConfig
package import RuntimeCore

extension ToolInvocation {
    /// Returns the connection flags that the user gave, without passwords, such as `" --endpoints
    /// a:2379 --user root"`.
    ///
    /// - Parameters:
    ///   - endpoint: if not `nil`, replaces the value of `--endpoints`.
    ///   - words: the rest of the command. Flags that it has already are left out.
    package func connectionFlags(endpoint: String? = nil, beside words: String = "") -> String {
        let names = ["endpoints", "discovery-srv", "cacert", "cert", "key", "user"]
        return names.filter { isGiven($0) && !words.contains("--\($0) ") }.map { name in
            var value = Secrets.hidden(in: text(name))
            if name == "user" { value = PasswordText.split(text(name)).name }
            if name == "endpoints", let endpoint { value = endpoint }
            return " --\(name) \(Bytes(value).shellText)"
        }.joined()
    }

    /// Returns a complete command line: the program's name, `words` and the connection flags.
    ///
    /// - Parameter endpoints: the endpoints in use, if the suggested command accepts only one. It
    ///   then gets the first.
    package func suggestion(_ words: String, among endpoints: [String] = []) -> String {
        let single = endpoints.count > 1 ? endpoints[0] : nil
        let line = "\(calledAs ?? program) \(words)\(connectionFlags(endpoint: single))"
        // The endpoints came from the variable, and etcdctl rejects a flag whose variable is set,
        // too.
        guard let single, !isGiven("endpoints") else { return line }
        return "ETCDCTL_ENDPOINTS=\(Bytes(single).shellText) \(line)"
    }
}

extension Bytes {
    /// These bytes as one word of a shell command, quoted if necessary. Unprintable bytes use the
    /// form `$'\x00'`, which needs bash or zsh.
    package var shellText: String {
        let text = text
        let hasControls = text.unicodeScalars.contains {
            [.control, .format].contains($0.properties.generalCategory)
        }
        guard Bytes(text) == self, !hasControls else {
            let escaped = array.map { byte in
                (32..<127).contains(byte) && !"'\\".utf8.contains(byte)
                    ? String(Unicode.Scalar(byte))
                    : "\\x" + String(Int(byte) + 256, radix: 16).dropFirst()
            }
            return "$'" + escaped.joined() + "'"
        }
        let isPlain = text.utf8.allSatisfy { byte in
            (0x30...0x39).contains(byte) || (0x41...0x5A).contains(byte)
                || (0x61...0x7A).contains(byte) || "/._-:@,".utf8.contains(byte)
        }
        if isPlain, !text.isEmpty { return text }
        // Not by `Character`, because a quote and a combining mark would form one.
        return "'" + text.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }
}
