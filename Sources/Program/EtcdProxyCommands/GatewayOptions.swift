//  The command line of `gateway start`.

import CommandLineParser

struct GatewayOptions: Sendable, Hashable {
    /// All flags, with the descriptions of etcd.
    static let flags: [ToolFlag] = [
        .text(
            "discovery-srv", "DNS domain used to bootstrap initial cluster", placeholder: "DOMAIN"),
        .text("discovery-srv-name", "service name to query when using DNS discovery"),
        .list("endpoints", "comma separated etcd cluster endpoints", initial: "127.0.0.1:2379"),
        .boolean("insecure-discovery", "accept insecure SRV records"),
        .text("listen-addr", "listen address", initial: "127.0.0.1:23790", placeholder: "ADDRESS"),
        .duration(
            "retry-delay", "duration of delay before retrying failed endpoints", initial: "1m0s"),
        .text(
            "trusted-ca-file",
            "path to the client server TLS CA file for verifying the discovered endpoints "
                + "when discovery-srv is provided.", placeholder: "FILE"),
    ]

    var listenAddress: String
    var endpoints: [String]
    /// The domain whose SRV records list the endpoints; empty for no DNS discovery.
    var discoveryDomain: String
    var discoveryName: String
    var isDiscoveryInsecure: Bool
    var trustedCAFile: String
    var retryMilliseconds: UInt64

    /// - Parameter words: the arguments after `gateway`.
    static func parse(_ words: [String]) -> EtcdSubcommand.Outcome<GatewayOptions> {
        EtcdSubcommand(GatewayCommand.entry, purpose: "start the gateway").parse(words) {
            (flags) throws(ValueError) in
            GatewayOptions(
                listenAddress: flags.text("listen-addr"), endpoints: flags.endpoints,
                discoveryDomain: flags.text("discovery-srv"),
                discoveryName: flags.text("discovery-srv-name"),
                isDiscoveryInsecure: flags.isOn("insecure-discovery"),
                trustedCAFile: flags.text("trusted-ca-file"),
                retryMilliseconds: (UInt64(try flags.interval("retry-delay")) + 999_999) / 1_000_000
            )
        }
    }
}
