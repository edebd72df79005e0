//  What the commands of `setup` use besides their directory: the clock, the cluster and the output.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix
import X509
import _CryptoExtras

/// The client ports of a cluster, as root sees them.
protocol ClusterConnection: Sendable {
    @discardableResult
    func call<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    /// Returns `nil` if the member does not respond.
    func page(_ target: String, at endpoint: String) async -> (status: Int, text: String)?
    /// Returns the certificate that a port presents, even if it rejects ours.
    func certificate(at endpoint: String) async -> CertificateSummary?
    func close()
}

struct Surroundings {
    /// The name by which the user has called this program.
    var program: String = "etcd-swift"
    /// In seconds since 1970.
    var now: Int = CivilDate(SystemClock().now().wall).unixSeconds
    var connect: (ClientSettings) throws -> any ClusterConnection = LiveConnection.init
    /// The curl of CentOS 7 reads only RSA keys.
    var makeClientKey: () throws -> Certificate.PrivateKey = {
        Certificate.PrivateKey(try _RSA.Signing.PrivateKey(keySize: .bits2048))
    }
    var write: (String) -> Void = ToolOutput.write
    var warn: (String) -> Void = { ToolOutput.writeError("warning: \($0.printable)\n") }
}

private struct LiveConnection: ClusterConnection {
    private let client: Client
    private let pages: ClientPages
    private let options: TLSOptions

    init(_ settings: ClientSettings) throws {
        options = settings.tls
        pages = try ClientPages(settings, timeout: .seconds(2))
        client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
    }

    func call<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    {
        try await client.call(request, timeout: .seconds(5))
    }

    func page(_ target: String, at endpoint: String) async -> (status: Int, text: String)? {
        await pages.get(target, at: endpoint).map { ($0.status, String(buffer: $0.body)) }
    }

    func certificate(at endpoint: String) async -> CertificateSummary? {
        await CertificateSummary.presented(at: endpoint, options)
    }

    func close() {
        client.close()
        pages.close()
    }
}

extension CertificateSummary {
    /// Returns the certificate at a URL; `nil` if the member does not respond.
    static func presented(at url: String, _ options: TLSOptions) async -> CertificateSummary? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        return try? await presented(by: url, options, timeout: .seconds(2), on: loop).get().first
    }
}
