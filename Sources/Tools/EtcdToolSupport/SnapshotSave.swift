//  Saves a backup of a running member: `snapshot save` of etcdctl and of our offline tools.

package import CommandLineParser
import Crypto
package import EtcdClient
import EtcdNet
import EtcdProto
import EtcdTLS
import Glibc
package import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// The download of a running member's database into a backup file.
package struct SnapshotSave {
    private static let digestBytes = 32
    /// After each step of this size, the kernel is told to start writing the file. A single fsync
    /// at the end would delay the WAL of a member on the same disk, by half a second for 400 MB.
    private static let stepBytes = 1 << 20

    /// The path of the backup. The download goes to this path plus `.part`, and is then renamed.
    private let path: String
    private let settings: ClientSettings
    private let deadline: NIODeadline?
    private let files = PosixFileSystem()
    private var partPath: String { path + ".part" }

    /// - Parameter deadline: for the whole transfer; `nil` for none.
    package init(path: String, settings: ClientSettings, deadline: NIODeadline? = nil) {
        self.deadline = deadline
        self.path = path
        self.settings = settings
    }

    /// Downloads the database, verifies its digest and makes the file durable. After a failure, no
    /// new file exists.
    ///
    /// - Returns: the etcd release whose storage schema the database has; empty for servers before
    ///   3.6.
    package func run() async throws(ToolError) -> String {
        let client: Client
        do throws(TLSError) {
            client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        } catch {
            throw ToolError("\(error)")
        }
        let version: String
        do {
            let output = try files.open(partPath, .replace, permissions: 0o600)
            do {
                defer { output.close() }
                let progress = ProgressLine("saving the snapshot")
                defer { progress.finish() }
                version = try await receive(from: client, into: output, progress)
                try output.sync()
            } catch {
                try? files.remove(partPath)
                throw error
            }
            try files.rename(partPath, to: path)
            let parts = path.split(separator: "/", omittingEmptySubsequences: false).dropLast()
            try files.syncDirectory(parts.isEmpty ? "." : parts.joined(separator: "/"))
        } catch {
            client.close()
            if let error = error as? FileError { throw ToolError(error) }
            throw error as? ToolError ?? ToolError("\(error)")
        }
        client.close()
        return version
    }

    /// Writes the received database with its digest, and returns its version.
    private func receive(
        from client: Client, into output: any File, _ progress: ProgressLine
    ) async throws -> String {
        var digest = SHA256()
        // The last 32 bytes are the digest itself, so the newest bytes are not hashed yet.
        var heldBack: [UInt8] = []
        var position = 0
        var step = 0
        var version = ""
        for try await response in client.snapshot(until: deadline) {
            version = response.version
            let bytes = response.blob.array
            try output.write(bytes, at: position)
            position += bytes.count
            if position - step >= Self.stepBytes {
                output.startWriting(from: step, count: position - step)
                step = position
            }
            progress.advance(to: position, of: position + Int(clamping: response.remainingBytes))
            // Only the end of the message is copied.
            let tail = bytes.suffix(Self.digestBytes)
            if tail.count == Self.digestBytes {
                digest.update(data: exchange(&heldBack, with: []))
                bytes.dropLast(tail.count).withUnsafeBytes { digest.update(bufferPointer: $0) }
            }
            heldBack += tail
            digest.update(data: heldBack.dropLast(Self.digestBytes))
            heldBack = heldBack.suffix(Self.digestBytes)
        }
        guard position % 512 == Self.digestBytes else {
            throw ToolError("sha256 checksum not found [bytes: \(position)]")
        }
        guard heldBack == Array(digest.finalize()) else {
            throw ToolError(
                "the snapshot of \(settings.endpoints[0]) was corrupted in transit: its sha256 "
                    + "does not match; save it again")
        }
        return version
    }
}

extension SnapshotSave {
    package static let entry = ToolCommand(
        use: "save FILE [options]",
        short: "Save a backup of a running member's database to a file. The v2 keys of an "
            + "etcd go to FILE.v2.json.",
        example: """
              # Save a backup from the member at 10.0.0.1
              etcd-swift snapshot save backup.db --endpoints http://10.0.0.1:2379
            """,
        flags: ClientFlags.ofEntries)

    /// Writes the v2 keys of an etcd to a path, and returns whether there were any. `EtcdCtl`
    /// implements it.
    package typealias V2KeysSaver =
        @Sendable (String, ToolInvocation, ClientSettings) async throws(ToolError) -> Bool

    /// The start of the error of a member that lacks the v2 keys, and what precedes the URLs of the
    /// members that have them.
    private static let lack = "a backup of this member would lack the v2 keys; "
    private static let referral = lack + "ask "

    /// Returns the path of the file with the v2 keys that the backup of an etcd lacks.
    package static func v2KeysPath(of backup: String) -> String { backup + ".v2.json" }

    package static func command(v2Keys: V2KeysSaver?) -> ToolCommand {
        ToolCommand(
            use: "save <filename>", short: "Stores an etcd node backend snapshot to a given file",
            body: { given in
                var invocation = given
                ClientFlags.readVariables(ClientFlags.all, into: &invocation)
                return try await save(
                    invocation, settings: try ClientFlags.settings(invocation), v2Keys: v2Keys)
            })
    }

    /// Runs `snapshot save` with the file name in `invocation`, and returns the exit code.
    ///
    /// - Parameter v2Keys: `nil` to save only the database, as etcd's tools do.
    package static func save(
        _ invocation: ToolInvocation, settings: ClientSettings, v2Keys: V2KeysSaver?
    ) async throws(ToolError) -> Int32 {
        guard invocation.arguments.count == 1 else {
            throw ToolError(
                "snapshot save expects one argument <filename>", exitCode: ToolExit.badArguments)
        }
        if settings.endpoints.count > 1 {
            throw ToolError(
                "snapshot must be requested to one selected node, not multiple ["
                    + settings.endpoints.joined(separator: " ") + "]",
                exitCode: ToolExit.interrupted)
        }
        let path = invocation.arguments[0]
        // Scripts search for the messages of etcd's JSON log.
        ToolOutput.log("info", "fetching snapshot", ["endpoint": settings.endpoints[0]])
        // Waits up to `--command-timeout` for a member that is restarting. As in etcd, that timeout
        // limits the transfer itself only if the flag was given.
        var settings = settings
        let timeout = TimeAmount.nanoseconds(invocation.nanoseconds("command-timeout"))
        settings.outageTimeout = timeout
        let deadline = invocation.isGiven("command-timeout") ? NIODeadline.now() + timeout : nil
        let (version, endpoint): (String, String)
        do throws(ToolError) {
            (version, endpoint) = try await SnapshotSave(
                path: path, settings: settings, deadline: deadline
            ).runOnMemberWithV2Keys(until: .now() + timeout)
        } catch {
            throw ToolError(error.message, exitCode: ToolExit.interrupted)
        }
        ToolOutput.log("info", "fetched snapshot", ["endpoint": endpoint])
        ToolOutput.log("info", "saved", ["path": path])
        ToolOutput.write("Snapshot saved at \(path)\n")
        if !version.isEmpty { ToolOutput.write("Server version \(version)\n") }
        await warnIfDataDiffers(settings.with(endpoints: [endpoint]))
        guard let v2Keys else { return 0 }
        let v2Path = v2KeysPath(of: path)
        do throws(ToolError) {
            // Only etcd before 3.6 has v2 keys outside its database, and it reports no version.
            if version.isEmpty, try await v2Keys(v2Path, invocation, settings) {
                ToolOutput.write("v2 keys saved at \(v2Path)\n")
            } else {
                try? PosixFileSystem().remove(v2Path)
            }
        } catch {
            throw ToolError(
                "\(path) has the v3 data, but the v2 keys are not all saved: \(error.message)")
        }
        return 0
    }

    /// Like `run`, but if the member lacks the v2 keys, asks the members that it names. Retries
    /// until `end`, because a member that has just started knows none yet.
    private func runOnMemberWithV2Keys(until end: NIODeadline) async throws(ToolError)
        -> (version: String, endpoint: String)
    {
        while true {
            var failure: String
            do { return (try await run(), settings.endpoints[0]) } catch {
                guard error.message.contains(Self.lack) else { throw error }
                failure = error.message
            }
            let list = failure.firstRange(of: Self.referral).map { failure[$0.upperBound...] }
            let urls = (list ?? "").split(separator: ",").map { String($0) }
            for url in urls where settings.permits(url) {
                var other = settings.with(endpoints: [url])
                other.outageTimeout = .zero
                do throws(ToolError) {
                    // From this machine, a URL such as localhost can lead to another cluster.
                    guard
                        try await Self.status(other).header?.clusterID
                            == Self.status(settings).header?.clusterID
                    else {
                        throw ToolError("it belongs to another cluster")
                    }
                    let save = SnapshotSave(path: path, settings: other, deadline: deadline)
                    return (try await save.run(), url)
                } catch {
                    failure += "\n\(url): \(error.message)"
                }
            }
            // A last attempt needs time, or its timeout would hide the cause.
            if NIODeadline.now() + .seconds(1) >= end { throw ToolError(failure) }
            try? await Task.sleep(for: .milliseconds(500))
        }
    }

    private static func warnIfDataDiffers(_ settings: ClientSettings) async {
        var settings = settings
        settings.outageTimeout = .zero
        let errors = (try? await status(settings))?.errors ?? []
        guard errors.contains(where: { $0.contains("differs from the majority") }) else { return }
        ToolOutput.log(
            "warn", "the data of this member differs from the majority; the backup may be wrong",
            [
                "endpoint": settings.endpoints[0],
                "see": "troubleshooting.md#this-member-is-outvoted",
            ])
    }

    private static func status(_ settings: ClientSettings) async throws(ToolError) -> StatusResponse
    {
        do {
            let client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
            defer { client.close() }
            return try await client.call(StatusRequest(), timeout: .seconds(5))
        } catch {
            throw ToolError("\(error)")
        }
    }
}
