//  Lets `config check` and `config print` see a file of the service as the service does.

import EtcdConfig
import EtcdTools
import RuntimeCore
import RuntimePosix

/// The start of the installed service that reads a given configuration file.
struct ServiceStart {
    let service: ServiceUnit
    /// The flags of the command, without those that name the file.
    let flags: [String]
    /// The variables of the service, below those of this process.
    let environment: [String: String]

    /// Returns `nil` unless the flags name a file of the service.
    init?(flags: [String], environment: [String: String]) {
        let files = PosixFileSystem()
        let arguments = MemberArguments(flags)
        guard Platform.current == .host, let given = arguments.configFile,
            let file = files.resolved(given), let others = arguments.withoutConfigFile
        else { return nil }
        for service in InstalledService.all().services {
            guard var own = try? service.variables(readFile: { try files.readToEnd($0) }) else {
                continue
            }
            let named =
                service.files + [own["ETCD_CONFIG_FILE"].map(service.resolve)].compactMap(\.self)
            guard named.contains(where: { files.resolved($0) == file }) else { continue }
            own[Setting.serviceFileVariable] = service.files.joined(separator: "\n")
            self.service = service
            self.flags = others
            self.environment = own.merging(environment.filter { $0.key != "ETCD_CONFIG_FILE" }) {
                $1.isEmpty ? $0 : $1
            }
            return
        }
        return nil
    }
}
