//  `member`: shows and changes the members of the cluster.

import CommandLineParser
import EtcdClient
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum MemberCommands {
    static let command = ToolCommand(
        use: "member <subcommand>",
        short: "Membership related commands. Use `etcdctl member --help` to see subcommands",
        long: "Membership related commands", group: V3Program.maintenance,
        subcommands: [add, remove, update, list, promote])

    private static let add = ToolCommand(
        use: "add <memberName> [options]", short: "Adds a member into the cluster",
        flags: [
            .text("peer-urls", "comma separated peer URLs for the new member."),
            .boolean("learner", "indicates if the new member is raft learner"),
        ],
        body: { invocation in
            guard let name = invocation.arguments.first else {
                throw ToolError.arguments("member name not provided")
            }
            if invocation.arguments.count > 1 {
                let urls = invocation.arguments.filter { $0.lowercased().hasPrefix("http") }
                throw ToolError.arguments(
                    "too many arguments"
                        + urls.map { ", did you mean --peer-urls=\($0)" }.joined())
            }
            let urls = try peerURLs(invocation)
            let context = try await CommandContext(invocation)
            try check(urls)
            let response = try await context.call(
                MemberAddRequest(peerURLs: urls, isLearner: invocation.isOn("learner")))
            try context.output.show(response)
            if context.output.format == .simple {
                environment(of: name, invocation.text("peer-urls"), response).print()
            }
            return 0
        })

    /// Returns the environment variables with which to start the new member.
    private static func environment(
        of name: String, _ urls: String, _ response: MemberAddResponse
    ) -> OutputText {
        let cluster = response.members.flatMap { member in
            member.peerURLs.map {
                "\(member.id == response.member?.id ? name : member.name)=\($0)"
            }
        }
        return """

            ETCD_NAME=\(quoted: name)
            ETCD_INITIAL_CLUSTER=\(quoted: cluster.joined(separator: ","))
            ETCD_INITIAL_ADVERTISE_PEER_URLS=\(quoted: urls)
            ETCD_INITIAL_CLUSTER_STATE="existing"

            """
    }

    private static let remove = ToolCommand(
        use: "remove <memberID>", short: "Removes a member from the cluster",
        body: { invocation in
            let id = try id(invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                MemberRemoveRequest(id: id))
            try context.output.show(
                response, "removed from", id, header: response.header, response.members)
            return 0
        })

    private static let update = ToolCommand(
        use: "update <memberID> [options]", short: "Updates a member in the cluster",
        flags: [.text("peer-urls", "comma separated peer URLs for the updated member.")],
        body: { invocation in
            let id = try id(invocation)
            let urls = try peerURLs(invocation)
            let context = try await CommandContext(invocation)
            try check(urls)
            let response = try await context.call(
                MemberUpdateRequest(id: id, peerURLs: urls))
            try context.output.show(
                response, "updated in", id, header: response.header, response.members)
            return 0
        })

    private static let promote = ToolCommand(
        use: "promote <memberID>", short: "Promotes a non-voting member in the cluster",
        long: "Promotes a non-voting learner member to a voting one in the cluster.",
        body: { invocation in
            let id = try id(invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                MemberPromoteRequest(id: id))
            try context.output.show(
                response, "promoted in", id, header: response.header, response.members)
            return 0
        })

    private static let list = ToolCommand(
        use: "list", short: "Lists all members in the cluster",
        long: """
            When --write-out is set to simple, this command prints out comma-separated member \
            lists for each endpoint.
            The items in the lists are ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.
            """,
        flags: [.text("consistency", "Linearizable(l) or Serializable(s)", initial: "l")],
        body: { invocation in
            let isSerializable = try GetCommand.isSerializable(invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(
                MemberListRequest(linearizable: !isSerializable))
            try context.output.show(response)
            return 0
        })

    private static func id(_ invocation: ToolInvocation) throws(ToolError) -> UInt64 {
        guard invocation.arguments.count == 1 else { throw .arguments("member ID is not provided") }
        do throws(NumberError) {
            return try NumberError.unsigned(invocation.arguments[0], radix: 16)
        } catch {
            throw .arguments("bad member ID arg (\(error)), expecting ID in Hex")
        }
    }

    private static func check(_ urls: [String]) throws(ToolError) {
        do throws(PeerURLError) {
            for url in urls { try PeerURL.check(url) }
        } catch {
            throw ToolError(error.description)
        }
    }

    private static func peerURLs(_ invocation: ToolInvocation) throws(ToolError) -> [String] {
        let urls = invocation.list("peer-urls")
        if urls == [""] { throw .arguments("member peer urls not provided") }
        return urls
    }
}
