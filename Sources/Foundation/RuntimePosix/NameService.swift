//  Configures which sources name resolution uses.

import CLinux
import RuntimeCore

package enum NameService {
    /// Limits name resolution to `/etc/hosts` and DNS, in the order of `/etc/nsswitch.conf`.
    ///
    /// Other sources are NSS modules of the host, which the portable program cannot load, because
    /// it is linked statically. etcd's own releases resolve names in the same way. Call this before
    /// the first lookup.
    package static func configure() {
        let configuration = try? PosixFileSystem().contents(of: "/etc/nsswitch.conf")
        _ = __nss_configure_lookup(
            "hosts", sources(String(decoding: configuration ?? [], as: UTF8.self)))
        _ = __nss_configure_lookup("services", "files")
    }

    /// The order of `files` and `dns` in the `hosts` line of `nsswitch.conf`; both if it names
    /// neither.
    package static func sources(_ configuration: String) -> String {
        for line in configuration.utf8.split(separator: UInt8(ascii: "\n")) {
            let words = line.prefix { $0 != UInt8(ascii: "#") }
                .split { $0 == 0x20 || $0 == 0x09 || $0 == UInt8(ascii: ":") }
                .map { String(decoding: $0, as: UTF8.self) }
            guard words.first == "hosts" else { continue }
            let known = words.filter { $0 == "files" || $0 == "dns" }
            if !known.isEmpty { return known.joined(separator: " ") }
        }
        return "files dns"
    }
}
