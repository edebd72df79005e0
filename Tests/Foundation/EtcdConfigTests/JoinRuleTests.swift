//  The settings of a member that joins a running cluster with --join.

import EtcdConfig
import TestSupport
import Testing

private let rules: [Rejection] = [
    Rejection(
        ["--initial-cluster-state=auto"], "--initial-cluster-state auto needs --initial-cluster"),
    Rejection(["--join-user=root"], "--join-user and --join-password-file must be set together"),
    Rejection(
        ["--replace=c"], "--replace needs --join with a client URL of the running cluster",
        "--join http://HOST:2379"),
    Rejection(
        ["--join=http://localhost:1", "--initial-cluster=default=http://localhost:2380"],
        "--join reads the members from the running cluster; remove --initial-cluster"),
    Rejection(
        ["--join=http://localhost:1", "--discovery-srv=example.com"],
        "--join reads the members from the running cluster; remove --discovery-srv"),
    Rejection(["--require-auth"], "--require-auth needs --client-cert-auth or ETCD_ROOT_PASSWORD"),
    Rejection(["--join=http://localhost:1", "--proxy=on"], "--join starts a member, and --proxy"),
    Rejection(
        ["--join=http://localhost:1", "--join-user=root"],
        "--join-user and --join-password-file must be set together"),
    Rejection(
        ["--join=http://localhost:1", "--replace=c", "--auto-promote-learners=false"],
        "--replace needs --auto-promote-learners, because", "--auto-promote-learners=true"),
    Rejection(
        ["--join=http://10.0.0.1:2379"],
        "the members of --join cannot connect to http://localhost:2380, a loopback address",
        "--listen-peer-urls http://192.0.2.7:2380"),
    Rejection(
        ["--join=http://10.0.0.1:2379", "--listen-peer-urls=http://10.0.0.4:2380"],
        "the members of --join cannot connect to http://localhost:2380, a loopback address",
        "--initial-advertise-peer-urls http://10.0.0.4:2380"),
]

@Suite("Joining a running cluster", .oneAtATime)
struct JoinRuleTests {
    private let host = ConfigHost(defaultAddress: { "192.0.2.7" })

    @Test("a mistake is reported with its correction", arguments: rules)
    func rejections(_ rule: Rejection) {
        let (text, code) = check(rule.words, host: host)
        #expect(text.contains("error: \(rule.message)"), "\(text)")
        if let correction = rule.correction {
            #expect(text.contains("   correct: \(correction)\n"), "\(text)")
        }
        #expect(code == 1)
    }

    @Test("all settings are passed on, and the member bootstraps no new cluster")
    func values() throws {
        let config = try #require(
            started(
                load([
                    "--name=d", "--join=http://10.0.0.1:2379,http://10.0.0.2:2379",
                    "--join-user=root", "--join-password-file=/p", "--replace=c",
                    "--listen-peer-urls=http://10.0.0.4:2380",
                    "--initial-advertise-peer-urls=http://10.0.0.4:2380",
                ])))
        let join = try #require(config.join)
        #expect(join.endpoints == ["http://10.0.0.1:2379", "http://10.0.0.2:2379"])
        #expect(join.user == "root" && join.passwordFile == "/p")
        #expect(join.replaces == "c" && join.promotes)
        #expect(!config.isNewCluster)
        #expect(started(load([]))?.join == nil)
    }

    @Test("a member with data ignores --join, and says so")
    func restart() {
        let outcome = load(
            ["--join=http://10.0.0.1:2379"], host: ConfigHost(isInitialized: { _, _ in true }))
        #expect(notices(outcome).contains { $0.message.hasSuffix("--join is ignored") })
        let left = load(["--replace=c"], host: ConfigHost(isInitialized: { _, _ in true }))
        #expect(started(left) != nil)
        #expect(notices(left).contains { $0.message.hasSuffix("--replace is ignored") })
    }
}
