//  Selects the server, `etcdctl` or `etcdutl` by the name of the program.

import CProcess
import Glibc

/// Which of etcd's programs this executable acts as: `etcd`, `etcdctl` or `etcdutl`. The name is
/// matched loosely, because installations change it, as in `etcdctl3`, `etcdutl.exe` or `etcd-3.7`.
enum ProgramRole {
    case server, client, utility

    /// The system's limit for a chain of symbolic links.
    private static let linksMax = 40

    /// Returns the role for `program`, which is `argv[0]`. If that name matches no role, as with a
    /// link `e` to `etcdctl`, follows the symbolic links to the executable and tries their names.
    static func ofProcess(program: String) -> ProgramRole {
        if let role = ProgramRole(path: program) { return role }
        var path = process_executed_path().map { String(cString: $0) } ?? program
        for _ in 0...linksMax {
            if let role = ProgramRole(path: path) { return role }
            var buffer = [CChar](repeating: 0, count: 4096)
            let count = readlink(path, &buffer, 4096)
            guard count > 0 else { break }
            let target = String(
                decoding: buffer[..<count].map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
            let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
            path = target.hasPrefix("/") ? target : directory + target
        }
        return .server
    }

    private init?(path: String) {
        let name = path.split(separator: "/").last?.lowercased() ?? ""
        let words = name.split { !$0.isLetter }
        func hasWord(ending ends: String...) -> Bool {
            words.contains { word in ends.contains { word.hasSuffix($0) } }
        }
        if name.contains("etcdutl") || hasWord(ending: "utl", "util") {
            self = .utility
        } else if name.contains("etcdctl") || hasWord(ending: "ctl", "cli", "client") {
            self = .client
        } else if name.contains("etcd") {
            self = .server
        } else {
            return nil
        }
    }
}
