//  `cluster-health`: checks every member.

import CommandLineParser
import EtcdToolSupport
import Glibc
import JSON

enum V2HealthCommand {
    private static let pause = Duration.seconds(10)

    static let command = ToolCommand(
        use: "cluster-health  ", short: "check the health of the etcd cluster",
        flags: [
            .boolean(
                "forever", "forever check the health every 10 second until CTRL+C", shorthand: "f")
        ],
        body: { invocation in
            if invocation.isOn("forever") { signal(SIGINT) { _ in _exit(0) } }
            let cluster = try await V2Cluster(invocation, syncs: false)
            let members: [V2Member]
            do throws(V2Failure) {
                members = try await V2Member.list(cluster)
            } catch {
                ToolOutput.write("cluster may be unhealthy: failed to list members\n")
                throw error.error()
            }
            while true {
                var healthy = 0
                for member in members where await check(member, cluster) { healthy += 1 }
                let isHealthy = healthy == members.count
                ToolOutput.write(
                    "cluster is "
                        + (isHealthy ? "healthy" : healthy == 0 ? "unavailable" : "degraded")
                        + "\n")
                if !invocation.isOn("forever") { return isHealthy ? 0 : V2CommandError.notHealthy }
                ToolOutput.write("\nnext check after 10 second...\n\n")
                try? await Task.sleep(for: pause)
            }
        })

    private static func check(_ member: V2Member, _ cluster: V2Cluster) async -> Bool {
        if member.clientURLs.isEmpty {
            ToolOutput.write(
                "member \(member.id) is unreachable: no available published client urls\n")
            return false
        }
        for url in member.clientURLs {
            do throws(V2Failure) {
                let json = try await cluster.health(of: url)
                let isHealthy = json["health"]?.text == "true" || json["health"]?.bool == true
                ToolOutput.write(
                    "member \(member.id) is \(isHealthy ? "healthy" : "unhealthy"): got "
                        + "\(isHealthy ? "healthy" : "unhealthy") result from \(url)\n")
                return isHealthy
            } catch {
                ToolOutput.write(
                    "failed to check the health of member \(member.id) on \(url): "
                        + "\(error.message)\n")
            }
        }
        ToolOutput.write(
            "member \(member.id) is unreachable: [\(member.clientURLs.joined(separator: " "))] "
                + "are all unreachable\n")
        return false
    }
}
