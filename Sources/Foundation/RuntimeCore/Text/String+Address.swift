//  The parts of the address of a client.

extension String {
    /// This `ip:port` without its port. The path of a unix socket is returned unchanged.
    package var withoutPort: String {
        guard !hasPrefix("/"), let colon = utf8.lastIndex(of: UInt8(ascii: ":")) else {
            return self
        }
        return String(self[..<colon])
    }
}
