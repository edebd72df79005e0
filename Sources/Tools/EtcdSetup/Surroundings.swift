//  What the commands of `setup` use besides their directory: the clock, the cluster and the output.

import EtcdClient
import EtcdDiagnosis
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
    /// Returns whether a port presents a certificate, even if it rejects ours.
    func listens(at endpoint: String) async -> Bool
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

    func listens(at endpoint: String) async -> Bool {
        await CertificateList.presentedSerial(at: endpoint, options) != nil
    }

    func close() {
        client.close()
        pages.close()
    }
}

extension SetupDirectory {
    /// The settings of `admin.env`.
    var clientSettings: ClientSettings {
        var settings = ClientSettings(endpoints: record.endpoints)
        settings.tls.trustedCAFile = "\(path)/ca.crt"
        settings.tls.clientCertificateFile = "\(path)/admin.crt"
        settings.tls.clientKeyFile = "\(path)/admin.key"
        return settings
    }

    /// Returns the metrics of the members that respond, by their names.
    func readings() async -> [String: MetricsReading] {
        guard let connection = try? surroundings.connect(clientSettings) else { return [:] }
        defer { connection.close() }
        let places = record.members.map(\.place)
        let readings = await concurrently(places) { place in
            await connection.page("/metrics", at: place.clientURL).map { MetricsReading($0.text) }
        }
        return Dictionary(zip(places.map(\.name), readings)) { $1 }.compactMapValues(\.self)
    }

    /// Returns `readings` for new files. Throws if members run, but keep their revocations from us.
    func checkedReadings() async throws -> [String: MetricsReading] {
        let readings = await readings()
        guard readings.isEmpty else { return readings }
        let connection = try surroundings.connect(clientSettings)
        defer { connection.close() }
        let running = await concurrently(record.endpoints) { await connection.listens(at: $0) }
        guard running.contains(true) else { return readings }
        throw ToolError(
            "the members run, but TLS with \(shown)/admin.crt fails. If their certificates or that "
                + "one have expired, run setup renew, and install the files; if it was revoked, "
                + "run setup renew \(shown.shellWord) admin --lost")
    }
}
