//  The v3 watch requests: one handle for each client stream, served by the hub of the apply role.

package import EtcdMVCC
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import RuntimeCore
import Synchronization

/// Opens the streams of the Watch service.
package final class WatchRequests: Sendable {
    private let replica: Replica
    private let apply: any Port<ApplyInput>
    private let nextStream = Atomic<UInt64>(0)

    init(_ replica: Replica, apply: any Port<ApplyInput>) {
        self.replica = replica
        self.apply = apply
    }

    /// Opens a watch stream, and returns its handle.
    ///
    /// - Parameters:
    ///   - address: receives `.watchReady`; it must stay valid until the handle is closed.
    ///   - memory: the memory budget of the client's connection.
    package func openStream(address: ReplyAddress, memory: ClientMemory? = nil)
        -> Result<WatchStreamHandle, ServerError>
    {
        if replica.status.isStopping { return .failure(.stopped) }
        if replica.members.isLocalLearner { return .failure(.learnerNotSupported) }
        // Other commands are limited for each stream, but streams can be opened and reset at will.
        if replica.status.watchBacklog >= Limits.roleQueueMax / 4 {
            return .failure(.tooManyRequests)
        }
        let id = nextStream.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
        let outbox = WatchOutbox(streamID: id, memory: memory)
        guard apply.post(.watch(.open(outbox, address))) else {
            return .failure(.tooManyRequests)
        }
        return .success(WatchStreamHandle(outbox: outbox, apply: apply, views: replica.v3))
    }
}

/// One client's watch stream. Thread-safe. Responses appear in `outbox`, and are announced by
/// `.watchReady` at the address that was given to `openStream`.
package final class WatchStreamHandle: Sendable {
    package let outbox: WatchOutbox
    private let apply: any Port<ApplyInput>
    private let views: V3ReadState
    private let isClosed = Atomic<Bool>(false)

    init(outbox: WatchOutbox, apply: any Port<ApplyInput>, views: V3ReadState) {
        self.outbox = outbox
        self.apply = apply
        self.views = views
    }

    /// Asks the apply role to create a watcher. Like the methods below, it returns false if the
    /// mailbox of the apply role is full.
    package func create(_ request: WatchCreateRequest) -> Bool {
        post(.create(stream: outbox.streamID, request))
    }

    private func post(_ command: WatchCommand) -> Bool {
        outbox.requestPosted(bytes: command.request?.bytes ?? 0)
        return apply.post(.watch(command))
    }

    /// Rejects a request to create a watcher, in the order of the client's requests.
    package func reject(reason: String) -> Bool {
        post(.reject(stream: outbox.streamID, reason: reason))
    }

    package func cancel(_ watch: Int64) -> Bool {
        post(.cancel(stream: outbox.streamID, watch: watch))
    }

    package func requestProgress() -> Bool {
        post(.requestProgress(stream: outbox.streamID))
    }

    /// Tells the hub that the outbox has space again. Call it when the outbox is empty and
    /// `takeWantsDrainNotice` has returned true.
    package func drained() -> Bool { apply.post(.watch(.drained(stream: outbox.streamID))) }

    /// Closes the stream. Every stream must be closed; further calls have no effect.
    package func close() {
        guard !isClosed.exchange(true, ordering: .sequentiallyConsistent) else { return }
        outbox.close()
        if !apply.post(.watch(.close(stream: outbox.streamID))) {
            views.noteLostClose(of: outbox.streamID)
        }
    }
}
