//  Finds all host names of an address. The C library's function returns only the first one.

import CResolver
import EtcdNet
import Glibc

enum AddressNames {
    private static let maxResponseBytes = 64 << 10

    /// The names in `/etc/hosts`, or if there are none, those in DNS (PTR records). Blocks.
    static func names(of address: String) -> [String] {
        let listed = (try? TLSFile.bytes("/etc/hosts")).map { names(of: address, in: $0) } ?? []
        return listed.isEmpty ? recorded(of: address) : listed
    }

    /// Returns the names of `address` in `hosts`, which is the content of `/etc/hosts`.
    static func names(of address: String, in hosts: [UInt8]) -> [String] {
        guard let wanted = IPText.bytes(address) else { return [] }
        return String(decoding: hosts, as: UTF8.self).split(whereSeparator: \.isNewline).flatMap {
            line in
            let words = line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace)
            guard let first = words.first, IPText.bytes(String(first)) == wanted else {
                return [] as [String]
            }
            return words.dropFirst().map(String.init)
        }
    }

    private static func recorded(of address: String) -> [String] {
        guard let query = query(address) else { return [] }
        var response = [UInt8](repeating: 0, count: maxResponseBytes)
        var failure: CInt = 0
        var server = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        let length = resolver_ask(
            query, CInt(ns_t_ptr.rawValue), &response, CInt(response.count), &failure, &server)
        var names: [String] = []
        var name = [CChar](repeating: 0, count: Int(NS_MAXDNAME))
        var number: CInt = 0
        while length > 0 {
            let kind = resolver_ptr(response, length, number, &name)
            if kind < 0 { break }
            if kind > 0 {
                let text = name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
                names.append(String(decoding: text, as: UTF8.self))
            }
            number += 1
        }
        return names
    }

    /// The DNS name of an address's PTR records.
    static func query(_ address: String) -> String? {
        guard let bytes = IPText.bytes(address) else { return nil }
        if bytes.count == 4 {
            return bytes.reversed().map { "\($0)." }.joined() + "in-addr.arpa."
        }
        let digits = bytes.flatMap { [$0 >> 4, $0 & 15] }
        return digits.reversed().map { String($0, radix: 16) + "." }.joined() + "ip6.arpa."
    }
}
