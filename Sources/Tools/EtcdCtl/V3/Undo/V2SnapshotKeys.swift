//  The part of `snapshot save` that saves the v2 keys of an etcd, whose database lacks them.

import CommandLineParser
import EtcdClient
import EtcdHTTPClient
package import EtcdToolSupport
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore
import RuntimePosix

package enum V2SnapshotKeys {
    package static let saver: SnapshotSave.V2KeysSaver = save

    /// Writes the v2 keys of the endpoint to `path`, as `export --v2 /` would. Writes nothing if
    /// the endpoint runs etcd-swift, has no v2 API, or lists no keys.
    ///
    /// - Returns: whether the file was written.
    /// - Throws: if the endpoint may have keys that are not in the file.
    @Sendable
    private static func save(
        to path: String, _ invocation: ToolInvocation, _ client: ClientSettings
    ) async throws(ToolError) -> Bool {
        var settings = CommandSettings(invocation, client: client)
        // The v2 API of etcd has its own users.
        if let user = try ClientFlags.user(ProcessEnvironment.variables["ETCDCTL_USERNAME"] ?? "") {
            settings.client.user = user
        }
        let cluster = try V2Cluster(v3: settings)
        guard let probe = await cluster.choose(by: V2UndoKeys.probe) else {
            // The port may serve only gRPC, but an earlier file shows that there were keys.
            if (try? PosixFileSystem().info(path)) != nil {
                throw ToolError(
                    "the endpoint does not respond to requests of the v2 API, so \(path) is still "
                        + "that of an earlier backup; save again, or delete it")
            }
            ToolOutput.writeError(
                "Warning: the endpoint does not respond to requests of the v2 API. If it runs etcd "
                    + "and has v2 keys, save them with ctl export --v2 /\n")
            return false
        }
        guard probe.json?["errorCode"] != nil,
            !probe.headers.contains(name: V2HTTPRequest.exactHeader)
        else { return false }
        func get(_ target: String) async -> JSONValue? {
            await cluster.renewDeadline()
            return try? await cluster.send(V2HTTPRequest(path: Bytes(target))).json
        }
        if await get("/v2/auth/enable")?["enabled"]?.bool == true {
            ToolOutput.writeError(
                "The v2 users and roles are not saved; etcd shows no passwords.\n")
        }
        // Unlike the export, this needs no quorum.
        if let root = await get("/v2/keys/")?["node"], root["nodes"] == nil {
            ToolOutput.writeError(V2Transfer.hiddenNote)
            return false
        }
        try await V2Transfer.export(Bytes("/"), settings) { file, notes throws(ToolError) in
            try SavedFile.write(file.bytes, to: path)
            ToolOutput.writeError(notes)
        }
        return true
    }
}

extension CommandSettings {
    /// Creates the settings for a command that has only the flags of `ClientFlags`.
    fileprivate init(_ invocation: ToolInvocation, client: ClientSettings) {
        self.invocation = invocation
        self.client = client
        output = Output(format: .simple, isHex: false)
        deadline = .now() + .nanoseconds(invocation.nanoseconds("command-timeout"))
    }
}
