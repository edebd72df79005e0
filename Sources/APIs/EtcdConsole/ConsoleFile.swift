//  The files of the page at /console/, which `CConsole` embeds from the folder `Page`.

import CConsole
import RuntimeCore

/// One file of the web console, both uncompressed and compressed.
package struct ConsoleFile: Sendable {
    package let contentType: String
    package let content: [UInt8]
    /// The content, compressed with gzip.
    package let compressed: [UInt8]
    /// The value of the ETag header, which identifies this content for caches.
    package let tag: String

    private init(_ contentType: String, _ content: [UInt8]) {
        self.contentType = contentType
        self.content = content
        compressed = Gzip.compressed(Bytes(content))
        tag = "W/\"\(String(CRC32C.checksum(Bytes(content)), radix: 16))\""
    }

    /// Returns the file for the part of a path after `/console/`.
    package static func named(_ name: String) -> ConsoleFile? { all[name] }

    /// The content type for each file extension.
    private static let contentTypes: [Substring?: String] = [
        "css": "text/css; charset=utf-8", "html": "text/html; charset=utf-8",
        "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml",
    ]

    private static let all: [String: ConsoleFile] = {
        var count = 0
        let start = console_files(&count)
        var all: [String: ConsoleFile] = [:]
        for file in UnsafeBufferPointer(start: start, count: count) {
            let name = String(cString: file.name)
            guard let type = contentTypes[name.split(separator: ".").last] else {
                preconditionFailure("no content type for \(name)")
            }
            all[name == "index.html" ? "" : name] = ConsoleFile(
                type, Array(UnsafeBufferPointer(start: file.bytes, count: file.count)))
        }
        return all
    }()
}
