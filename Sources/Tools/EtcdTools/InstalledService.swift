//  Finds the systemd service that runs this machine's member.

package import EtcdConfig
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

package enum InstalledService {
    private static let units: String = "/etc/systemd/system"

    /// Returns the service that runs the member; if `file` is given, only one that has this
    /// environment file.
    static func find(reading file: String?) throws(ToolError) -> ServiceUnit? {
        let (services, isMigrating) = all()
        if let file {
            return services.first { $0.files.contains(PosixFileSystem().resolved(file) ?? file) }
        }
        if services.count == 1 || !isMigrating { return services.first }
        throw ToolError("cannot tell which service runs the migrated member; add --config-file")
    }

    /// Returns our service, or during a migration the services of etcd that run our program.
    package static func all() -> (services: [ServiceUnit], isMigrating: Bool) {
        let files = PosixFileSystem()
        // Until its last step, `migrate` blocks our service, and has a drop-in file in etcd's.
        let isBlocked = files.resolved("\(units)/etcd-swift.service.d/migration.conf") != nil
        let switched = ((try? files.list(units)) ?? []).filter { folder in
            let names = isBlocked ? try? files.list("\(units)/\(folder)") : nil
            return names?.contains { $0.hasPrefix("zz-etcd-swift.conf") } == true
        }
        let names = isBlocked ? switched.map { String($0.dropLast(2)) } : ["etcd-swift"]
        return (names.compactMap(show), isBlocked)
    }

    /// Asks systemd, which knows the drop-in files and the specifiers of a unit.
    private static func show(_ name: String) -> ServiceUnit? {
        guard access("/run/systemd/system", F_OK) == 0 else { return nil }
        return ServiceUnit(
            shown: output(of: "systemctl show -p Version; systemctl show \(Bytes(name).shellText)"))
    }

    /// Gives this process the user and the groups of the service, for good. Does nothing unless it
    /// runs as root, and can tell what the rights of the service are.
    package static func takeRights(of service: ServiceUnit) {
        guard geteuid() == 0, !service.hasCapabilities, let name = service.user else { return }
        // The static program cannot load the modules that `getpwnam` needs.
        let user = Bytes(name).shellText
        let others = service.groups.map { "; getent group \(Bytes($0).shellText) | cut -d: -f3" }
        let numbers = output(of: "id -u \(user) || exit; id -G \(user)" + others.joined())
            .split(whereSeparator: \.isWhitespace).compactMap { UInt32($0) }
        let groups = Array(numbers.dropFirst())
        guard let group = groups.first, setgroups(groups.count, groups) == 0, setgid(group) == 0
        else { return }
        _ = setuid(numbers[0])
    }

    private static func output(of command: String) -> String {
        ShellCommand(line: command).output
    }
}
