//  `gateway start`: a TCP proxy for clients that know only one address.

package import CommandLineParser
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdNet
import EtcdProcessSupport
import EtcdProxy
import Glibc
import Logging
import RuntimeCore
import RuntimePosix

package enum GatewayCommand {
    package static let entry = ToolCommand(
        use: "gateway", short: "Run the TCP gateway.", subcommands: [startEntry])

    private static let startEntry = ToolCommand(
        use: "start [options]",
        short: "Forward TCP connections of clients to the members of a cluster.",
        example: """
              # Forward connections from 127.0.0.1:23790 to three members
              etcd-swift gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
            """,
        flags: GatewayOptions.flags)

    /// Runs the gateway until the process receives a signal to stop.
    ///
    /// - Parameter arguments: the arguments after `gateway`.
    /// - Returns: the exit code.
    package static func run(arguments: [String]) async -> Int32 {
        signal(SIGPIPE, SIG_IGN)
        StartSignals.trap()
        switch GatewayOptions.parse(arguments) {
        case .help(let text):
            FileDescriptors.write(text, to: STDOUT_FILENO)
            return 0
        case .failure(let text):
            QueuedLog.reportFailure(text)
            return 1
        case .start(let options):
            do {
                try await start(options)
                return 0
            } catch {
                QueuedLog.reportFailure("\(error)\n")
                return 1
            }
        }
    }

    private static func start(_ options: GatewayOptions) async throws {
        let logger = Logger.forCommands()
        StartSignals.report(logger)
        let discovery = EndpointDiscovery(
            domain: options.discoveryDomain, name: options.discoveryName,
            isInsecure: options.isDiscoveryInsecure, trustedCAFile: options.trustedCAFile)
        var targets = try await discovery.find(logger).map(\.target)
        if targets.isEmpty {
            for endpoint in options.endpoints {
                targets.append(try GatewayTarget(endpoint: endpoint))
            }
        }
        let (host, port) = try GatewayTarget.listenAddress(options.listenAddress)
        try checkLoop(targets, options.listenAddress, host, port)
        if targets.isEmpty { throw ValueError("no endpoints found") }
        FileDescriptors.raiseLimit()
        let loops = EventLoops(count: EventLoops.suitableCount)
        let gateway = TCPGateway(
            targets, retryMilliseconds: options.retryMilliseconds, logger: logger)
        // Each client connection needs another one to an endpoint.
        let listener = try await gateway.listen(
            .tcp(host: host, port: Int(port)), loops: loops,
            maxConnections: max(1, (loops.descriptorsLeft - Limits.reservedDescriptors) / 2))
        logger.info(
            "ready to proxy client requests",
            metadata: [
                "endpoints": .array(targets.map { .string($0.address) }),
                "address": "\(listener.localAddress)",
            ])
        let systemd = ServiceManager()
        systemd.ready(status: "forwarding \(listener.localAddress)")
        await systemd.serveUntilSignal(logger: logger)
        await listener.stopAccepting()
        try await loops.shutdown()
    }

    // MARK: Targets

    /// Throws if the gateway would forward to itself. The first client would then use up all file
    /// descriptors.
    private static func checkLoop(
        _ targets: [GatewayTarget], _ address: String, _ host: String, _ port: UInt16
    ) throws {
        let own = host.isEmpty ? [] : HostAddresses.resolve(host)
        if own.isEmpty, !host.isEmpty {
            throw ValueError("failed to resolve listen host: \(host)")
        }
        for target in targets {
            let addresses = HostAddresses.resolve(target.host)
            if addresses.isEmpty {
                throw ValueError("failed to resolve endpoint host: \(target.host)")
            }
            guard target.port == port, let same = addresses.first(where: { own.contains($0) })
            else { continue }
            throw ValueError(
                "SRV or endpoint (\(target.host):\(port)->\(same):\(port)) should not "
                    + "resolve to the gateway listen addr (\(address))")
        }
    }
}
