//  `etcd-swift helm-hook`, which a Kubernetes job runs before the Helm chart is installed, upgraded
//  or rolled back. If the command fails, Helm does not apply the change (Kubernetes.md).

package import CommandLineParser
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import FoundationEssentials
import JSON
import NIOCore
import NIOPosix
import RuntimeCore

/// The command line of the Helm chart's hook.
package enum HelmHookCommand {
    /// Runs the hook.
    /// - Parameter arguments: the arguments after `helm-hook`.
    /// - Returns: the exit code, which is 0 if Helm may apply the change.
    package static func run(program: String, arguments: [String]) async -> Int32 {
        let root = ToolCommand(use: program, short: "", subcommands: [command])
        var tool = ToolProgram(root: root)
        tool.describesCommands = true
        return await tool.run(["helm-hook"] + arguments)
    }

    package static let entry = ToolCommand(
        use: "helm-hook STATEFULSET [options]",
        short:
            "Check and prepare a change of a Helm release, and refuse it if it would lose the "
            + "quorum or data. The Helm chart runs this command itself.",
        example: """
              # In a pod, as the chart does. The argument is the chart's new StatefulSet as JSON.
              etcd-swift helm-hook --peer-secret etcd-peer "$(cat statefulset.json)"
            """,
        flags: [
            .text(
                "peer-secret",
                "Create this Secret with a peer certificate if it does not exist.",
                placeholder: "NAME"),
            .text(
                "password-secret",
                "Provide this Secret, with a generated password of root if the cluster is new.",
                placeholder: "NAME"),
            .text(
                "service-account",
                "Directory with the token and the CA certificate for the Kubernetes API server.",
                placeholder: "DIR"),
        ])

    static let command = ToolCommand(
        use: "helm-hook STATEFULSET",
        short: "Checks and prepares the change of a release to this StatefulSet, given as JSON",
        flags: [
            .text(
                "peer-secret",
                "create this secret with a certificate for the peers if it is missing"),
            .text("password-secret", "provide this secret, with a password for a new cluster"),
            .text(
                "service-account", "directory with the token and the CA for the API server",
                initial: "/var/run/secrets/kubernetes.io/serviceaccount"),
        ], argumentCount: 1, argumentsMax: 1,
        body: { invocation in
            do {
                var hook = try HelmHook(invocation)
                try await hook.run()
                return 0
            } catch {
                throw ToolError((error as? Objection).map { "refused: \($0.reason)" } ?? "\(error)")
            }
        }
    ).documented(by: entry)
}

/// One run of the hook. It first checks that the new StatefulSet is safe to apply. Only then does
/// it create secrets, remove members and delete pods, as far as the change needs that.
private struct HelmHook {
    /// How long a step is retried while it fails for the same reason. This is enough time for a pod
    /// to restart, or for a member to join.
    private static let patience = Duration.seconds(50)
    private static let certificateSeconds: Double = 100 * 365 * 86_400

    private let release: String
    private let generatedSecret: String?
    private let passwordSecret: String?
    private let api: KubernetesAPI
    private let member: TargetMember
    /// The numbers of the pods whose members this run has removed from the cluster.
    private var removed: Set<Int> = []

    init(_ invocation: ToolInvocation) throws {
        let object = try JSONValue.parse(Bytes(invocation.arguments[0]))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        member = TargetMember(target: MemberSet(object), loop: loop)
        guard let namespace = object["metadata"]?["namespace"]?.text,
            let release = MemberSet.release(of: object),
            member.target.size > 0
        else {
            throw Objection(.final, "the argument is not a StatefulSet of the etcd-swift chart")
        }
        self.release = release
        generatedSecret = invocation.isGiven("peer-secret") ? invocation.text("peer-secret") : nil
        passwordSecret =
            invocation.isGiven("password-secret") ? invocation.text("password-secret") : nil
        api = try KubernetesAPI(
            namespace: namespace, account: invocation.text("service-account"), loop: loop)
    }

    mutating func run() async throws {
        try member.checkSettings()
        try await persist { try await $0.check() }
        if let passwordSecret {
            try await persist { try await $0.providePassword(in: passwordSecret) }
        }
        try await persist { try await $0.shrink() }
        if let generatedSecret {
            // The clock of another node may be behind.
            let pair = try SelfSignedCertificate(
                hosts: [member.peerHostPattern], isForClients: true, notBefore: Date() - 86_400,
                notAfter: Date() + Self.certificateSeconds)
            try await persist { try await $0.api.createSecret(generatedSecret, with: pair) }
        }
        try await persist { try await $0.restartRemovedPods() }
        ToolOutput.write("all checks have passed, and \(member.target.name) can be changed\n")
    }

    /// Retries a step every second until it succeeds. A `final` objection is thrown at once. When
    /// another objection has stayed the same for `patience`, it is thrown if it is `temporary`, and
    /// ignored if it is a `precaution`.
    private mutating func persist(_ step: (inout Self) async throws -> Void) async throws {
        var last: (objection: Objection, since: ContinuousClock.Instant)?
        while true {
            do {
                return try await step(&self)
            } catch let objection as Objection where objection.kind != .final {
                if let last, last.objection == objection {
                    if last.since + Self.patience < .now {
                        if objection.kind == .precaution { return }
                        throw objection
                    }
                } else {
                    last = (objection, .now)
                    ToolOutput.write("waiting: \(objection.reason)\n")
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    /// Throws if the change would lose the cluster's data or its quorum. Changes nothing.
    private func check() async throws(Objection) {
        var change = try await api.change(to: member.target, release: release)
        let missing = member.missingFiles
        let generated = missing.filter { generatedSecret != nil && $0.hasPrefix("ETCD_PEER_") }
        change.needsCertificate = !generated.isEmpty
        try change.checkIdentity()
        // A missing secret is refused only if the quorum needs every member. In a larger cluster,
        // the update just waits at its first pod, and a parent chart may still create the secret.
        if change.spare == 0, let name = missing.first(where: { !generated.contains($0) }),
            !change.restarting.isEmpty
        {
            throw Objection(
                .final,
                "the new pods would not start, because the secret or the key in it that "
                    + "\(name) needs is missing. Create the secret first")
        }
        for pod in change.podsWithOtherCertificate { try await member.checkPeer(pod.name) }
        if let pod = change.podWithOtherPassword { try await member.checkPassword(on: pod.number) }
        try change.checkQuorum()
    }

    /// Gives a new cluster a password, and lets the pods of an existing cluster start without one.
    private func providePassword(in secret: String) async throws(Objection) {
        let stored = try await api.password(in: secret)
        let change = try await api.change(to: member.target, release: release)
        guard let password = try change.password(replacing: stored) else { return }
        try await api.store(password, in: secret, replacing: stored != nil)
        ToolOutput.write(
            password == .generated
                ? "generated the password of root in the secret \(secret)\n"
                : "the cluster exists already, so its authentication stays as it is\n")
    }

    /// Removes from the cluster the members whose pods a lower `replicaCount` will delete.
    private mutating func shrink() async throws(Objection) {
        let change = try await api.change(to: member.target, release: release)
        if change.leaving.isEmpty { return }
        while let (number, leaving) = try await plan(change).nextRemoval() {
            _ = try await member.call(MemberRemoveRequest(id: leaving.id), on: 0)
            removed.insert(number)
            ToolOutput.write(
                "removed the member of \(member.target.pod(number)) from the cluster; if Helm "
                    + "fails now, see kubernetes.md#recover-from-a-failed-upgrade\n")
        }
        // If such a pod joined after this step, Helm would delete it, and the cluster would keep a
        // voting member that never responds. So wait for the pod to join, and remove it then.
        if let number = change.leaving.first(where: { !removed.contains($0) }) {
            throw Objection(
                .precaution,
                "\(member.target.pod(number)) is not a member, but may be about to join")
        }
    }

    /// Deletes the pods that the new StatefulSet includes, but whose members were removed from the
    /// cluster. Kubernetes creates these pods again, and their members then rejoin.
    private func restartRemovedPods() async throws(Objection) {
        for pod in try await api.change(to: member.target, release: release).removedPods {
            try await api.deletePod(pod.name)
            ToolOutput.write(
                "deleted the pod \(pod.name), so that its removed member joins again\n")
        }
    }

    /// Reads the member list through every pod, to learn which members are healthy, and returns the
    /// plan for the next removal.
    private func plan(_ change: ReleaseChange) async throws(Objection) -> ShrinkPlan {
        let request = MemberListRequest(linearizable: true)
        let numbers = (0..<change.size).filter { !removed.contains($0) }
        let responded = await concurrently(numbers) { [member] number in
            (try? await member.call(request, on: number)).map { _ in number }
        }
        let serving = Set(responded.compactMap(\.self))
        let members = try await member.call(request, on: serving.min() ?? 0).members
        return ShrinkPlan(change: change, members: members, serving: serving)
    }
}
