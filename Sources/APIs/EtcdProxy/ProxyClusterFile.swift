//  The file in which a proxy stores the members' peer URLs between its runs
//  (Protocol/peer-and-disk.md 4).

import JSON
package import RuntimeCore

/// The file `DATADIR/proxy/cluster`, which has the peer URLs of the members.
package struct ProxyClusterFile: Sendable {
    package struct Malformed: Error, Sendable, CustomStringConvertible {
        package let description: String
    }

    package let directory: String
    package var path: String { "\(directory)/cluster" }

    /// - Parameter directory: `DATADIR/proxy`.
    package init(directory: String) { self.directory = directory }

    /// Returns the stored peer URLs, or `nil` if the file is missing or has none. Throws
    /// `FileError` or `Malformed`.
    package func read(in files: some FileSystem) throws -> [String]? {
        guard try files.info(path) != nil else { return nil }
        let bytes = try files.contents(of: path)
        func rejection(_ reason: String) -> Malformed {
            Malformed(
                description: "proxy cluster file \(path): \(reason); delete the file, so that the "
                    + "proxy uses --initial-cluster again")
        }
        let value: JSONValue
        do throws(JSONError) {
            value = try JSONValue.parse(Bytes(bytes))
        } catch {
            throw rejection(error.description)
        }
        guard let urls = value["PeerURLs"]?.strings else {
            throw rejection("it has no list of strings named PeerURLs")
        }
        return urls.isEmpty ? nil : urls
    }

    package func write(_ peerURLs: [String], in files: some FileSystem) throws(FileError) {
        var text = Array("{\"PeerURLs\":".utf8)
        JSONValue.writeStrings(peerURLs, into: &text)
        text += Array("}".utf8)
        try files.replaceAtomically(
            path, temporary: path + ".bak", with: text, permissions: 0o600)
    }
}
