//  Forwards a client's call with a single request to a member.

import EtcdClient
import EtcdGRPC
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import NIOCore
import NIOHTTP1
import RuntimeCore

/// Sends the request to a member, and passes on what the member responds. Confined to the event
/// loop of the client's call. Retained by its channel until the call to the member has ended.
final class ForwardedCall<Reply: ProtobufMessage>: GRPCClientCallDelegate {
    private let client: ServerCall<Reply>
    private let method: RemoteMethod
    private let receive: (Bytes) throws(GRPCStatus) -> Void
    private var call: ClusterCall?

    /// Begins the call to the member.
    ///
    /// - Parameter receive: called for each response. For a unary call, it must end the client's
    ///   call.
    @discardableResult
    init(
        _ method: RemoteMethod, _ request: any ProtobufMessage, for client: ServerCall<Reply>,
        over channel: ClusterChannel, receive: @escaping (Bytes) throws(GRPCStatus) -> Void
    ) {
        self.method = method
        self.client = client
        self.receive = receive
        guard client.isOpen else { return }
        client.onClose = { self.call?.abort() }
        if method.shape != .unary { client.onWritable = { self.call?.resume() } }
        call = channel.begin(method, request, options: client.metadata.forwarded, receiver: self)
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) {
        do throws(GRPCStatus) {
            try receive(message)
            if method.shape != .unary, !client.isWritable { call?.pause() }
        } catch {
            call?.abort(error)
        }
    }

    func ended(_ status: GRPCStatus) {
        call = nil
        if status.code != .ok {
            client.fail(status)
        } else if method.shape != .unary {
            client.finish()
        }
    }
}

extension CallMetadata {
    /// The options of the call to a member: the client's token, deadline and API version, and
    /// whether it requires a leader.
    var forwarded: CallOptions {
        var options = Caller(self).options
        options.client = connection.memory
        options.deadline = timeoutMilliseconds.map {
            .now() + .milliseconds(Int64(min($0, 1 << 40)))
        }
        if let clientAPIVersion {
            options.metadata.add(name: "client-api-version", value: clientAPIVersion)
        }
        return options
    }
}
