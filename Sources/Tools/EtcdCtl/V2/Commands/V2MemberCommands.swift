//  `member`: lists, adds, updates and removes members.

import CommandLineParser
import EtcdMembership
import EtcdToolSupport

enum V2MemberCommands {
    static let command = ToolCommand(
        use: "member", short: "member add, remove and list subcommands",
        subcommands: [
            ToolCommand(
                use: "list  ", short: "enumerate existing cluster members",
                body: { invocation in
                    if !invocation.arguments.isEmpty {
                        throw V2CommandError.plain("No arguments accepted")
                    }
                    let cluster = try await V2Cluster(invocation)
                    let members = try await plain { () throws(V2Failure) in
                        try await V2Member.list(cluster)
                    }
                    let leader = try await plain("Failed to get leader:  ") {
                        () throws(V2Failure) in try await V2Member.leader(cluster)
                    }
                    for member in members { show(member, isLeader: member.id == leader.id) }
                    return 0
                }),
            ToolCommand(
                use: "add <name> <peerURL>", short: "add a new member to the etcd cluster",
                body: { try await add($0) }),
            ToolCommand(
                use: "remove <memberID>", short: "remove an existing member from the etcd cluster",
                body: { try await remove($0) }),
            ToolCommand(
                use: "update <memberID> <peerURLs>",
                short: "update an existing member in the etcd cluster",
                body: { try await update($0) }),
        ])

    /// Runs `body`, and converts its error to the plain form that the commands for members, users
    /// and roles print.
    static func plain<Value: Sendable>(
        _ prefix: String = "", _ body: () async throws(V2Failure) -> Value
    ) async throws(V2CommandError) -> Value {
        do throws(V2Failure) {
            return try await body()
        } catch {
            throw V2CommandError.plain(prefix + error.message)
        }
    }

    private static func show(_ member: V2Member, isLeader: Bool) {
        let peers = member.peerURLs.joined(separator: ",")
        ToolOutput.write(
            member.name.isEmpty
                ? "\(member.id)[unstarted]: peerURLs=\(peers)\n"
                : "\(member.id): name=\(member.name) peerURLs=\(peers) clientURLs="
                    + "\(member.clientURLs.joined(separator: ",")) isLeader=\(isLeader)\n")
    }

    private static func add(_ invocation: ToolInvocation) async throws(V2CommandError) -> Int32 {
        guard invocation.arguments.count == 2 else {
            throw V2CommandError.plain("Provide a name and a single member peerURL")
        }
        let name = invocation.arguments[0]
        let url = invocation.arguments[1]
        let cluster = try await V2Cluster(invocation)
        try check([url])
        let added = try await plain { () throws(V2Failure) in
            try await V2Member.add(url, cluster)
        }
        ToolOutput.write("Added member named \(name) with ID \(added.id) to cluster\n")
        let members = try await plain { () throws(V2Failure) in try await V2Member.list(cluster) }
        let listed = members.flatMap { member in
            member.peerURLs.map { "\(member.id == added.id ? name : member.name)=\($0)" }
        }
        let text: OutputText = """

            ETCD_NAME=\(quoted: name)
            ETCD_INITIAL_CLUSTER=\(quoted: listed.joined(separator: ","))
            ETCD_INITIAL_CLUSTER_STATE="existing"

            """
        text.print()
        return 0
    }

    private static func remove(_ invocation: ToolInvocation) async throws(V2CommandError) -> Int32 {
        guard invocation.arguments.count == 1 else {
            throw V2CommandError.plain("Provide a single member ID")
        }
        let id = invocation.arguments[0]
        let cluster = try await V2Cluster(invocation)
        let members = try await plain("Error while verifying ID against known members: ") {
            () throws(V2Failure) in try await V2Member.list(cluster)
        }
        for member in members where member.name == id {
            ToolOutput.writeError(
                "Found a member named \(member.name); if this is correct, please use its ID, eg:\n"
                    + "\tetcdctl member remove \(member.id)\nFor more details, read the "
                    + "documentation at https://github.com/etcd-io/etcd/blob/master/"
                    + "Documentation/runtime-configuration" + ".md#remove-a-member\n\n")
        }
        guard let member = members.first(where: { $0.id == id }) else {
            throw V2CommandError.plain("Couldn't find a member in the cluster with an ID of \(id).")
        }
        do throws(V2Failure) {
            try await member.remove(cluster)
        } catch {
            throw V2CommandError(
                text: "Received an error trying to remove member \(id): \(error.message)",
                exitCode: 1)
        }
        ToolOutput.write("Removed member \(id) from cluster\n")
        return 0
    }

    private static func update(_ invocation: ToolInvocation) async throws(V2CommandError) -> Int32 {
        guard invocation.arguments.count == 2 else {
            throw V2CommandError.plain(
                "Provide an ID and a list of comma separated peerURL (0xabcd "
                    + "http://example.com,http://example1.com)")
        }
        let id = invocation.arguments[0]
        let urls = invocation.arguments[1].split(separator: ",").map { String($0) }
        let cluster = try await V2Cluster(invocation)
        try check(urls)
        try await plain { () throws(V2Failure) in
            try await V2Member(id: id).update(urls, cluster)
        }
        ToolOutput.write("Updated member with ID \(id) in cluster\n")
        return 0
    }

    private static func check(_ urls: [String]) throws(V2CommandError) {
        do throws(PeerURLError) {
            for url in urls { try PeerURL.check(url) }
        } catch {
            throw V2CommandError.plain(error.description)
        }
    }
}
