//  The commands that a tool suggests: they can be pasted, and reach the same cluster.

package import EtcdConfig
package import RuntimeCore

extension ToolInvocation {
    /// Returns the given flags that choose the cluster and the user, each after a blank, without
    /// passwords.
    ///
    /// - Parameter endpoint: instead of the given ones.
    package func connectionFlags(endpoint: String? = nil) -> String {
        ["endpoints", "discovery-srv", "cacert", "cert", "key", "user"].filter(isGiven).map {
            name in
            var value = Secrets.hidden(in: text(name))
            if name == "user" { value = String(text(name).prefix { $0 != ":" }) }
            if name == "endpoints", let endpoint { value = endpoint }
            return " --\(name) \(Bytes(value).shellText)"
        }.joined()
    }

    /// Returns a command of this program.
    ///
    /// - Parameter endpoints: those in use, for a command that takes only one.
    package func suggestion(_ words: String, among endpoints: [String] = []) -> String {
        let single = endpoints.count > 1 ? endpoints[0] : nil
        let line = "\(calledAs ?? program) \(words)\(connectionFlags(endpoint: single))"
        // A flag must not be given beside its variable.
        guard let single, !isGiven("endpoints") else { return line }
        return "ETCDCTL_ENDPOINTS=\(Bytes(single).shellText) \(line)"
    }
}

extension Bytes {
    /// This key for a shell, in quotes if necessary. Bytes that cannot be shown need bash or zsh.
    package var shellText: String {
        let text = text
        guard Bytes(text) == self, !array.contains(where: { $0 < 32 || $0 == 127 }) else {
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
        return "'" + text.replacing("'", with: "'\\''") + "'"
    }
}
