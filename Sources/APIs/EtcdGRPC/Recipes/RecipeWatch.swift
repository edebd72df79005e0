//  A watcher that the server runs for a lock or an election. It passes events to a closure instead
//  of a client.

import EtcdMVCC
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import Protobuf
import RuntimeCore

/// One watcher on a stream of its own. Confined to its event loop. Must be ended with `stop`,
/// unless it has reported `compacted` or `ended`.
final class RecipeWatch: ReplyReceiver {
    enum RecipeEvent {
        case event(Event)
        /// Some of the events to report have been compacted.
        case compacted
        /// No more events will follow. The reason is the server's and may be empty.
        case ended(String)
    }

    private let dispatcher: ReplyDispatcher
    private let memory: ClientMemory
    private var token: UInt64 = 0
    private var handle: WatchStreamHandle?
    /// The events of the current delivery that are still to be reported. They stay encoded, and so
    /// shared with other watchers.
    private var waiting: (events: EncodedEvents, positions: Range<Int>, pin: DatabasePin?)?
    /// Receives the events; `nil` once the watcher has ended.
    private var take: ((RecipeEvent) -> Void)?
    /// While true, no events are delivered.
    var isHeld = false {
        didSet { if !isHeld { drain() } }
    }

    private init(
        dispatcher: ReplyDispatcher, memory: ClientMemory, take: @escaping (RecipeEvent) -> Void
    ) {
        self.dispatcher = dispatcher
        self.memory = memory
        self.take = take
    }

    /// Starts a watcher. `take` is never called before this returns.
    static func start(
        _ request: WatchCreateRequest, handler: RequestHandler, dispatcher: ReplyDispatcher,
        memory: ClientMemory, take: @escaping (RecipeEvent) -> Void
    ) -> Result<RecipeWatch, ServerError> {
        let watch = RecipeWatch(dispatcher: dispatcher, memory: memory, take: take)
        watch.token = dispatcher.register(watch, timeoutMilliseconds: nil)
        switch handler.watches.openStream(
            address: ReplyAddress(port: dispatcher, token: watch.token), memory: memory)
        {
        case .failure(let error):
            watch.stop()
            return .failure(error)
        case .success(let handle):
            watch.handle = handle
            guard handle.create(request) else {
                watch.stop()
                return .failure(.tooManyRequests)
            }
            return .success(watch)
        }
    }

    /// Stops the watcher. No events are delivered afterwards. Idempotent.
    func stop() {
        take = nil
        waiting = nil
        dispatcher.cancel(token)
        handle?.close()
        handle = nil
    }

    // MARK: ReplyReceiver

    func receive(_ reply: Reply, token: UInt64) {
        switch reply {
        case .watchReady: drain()
        case .failed(let error): end(.ended(error.text))
        default: break
        }
    }

    func timedOut(token: UInt64) {}

    // MARK: private steps

    private func drain() {
        while !isHeld, let take {
            if let position = waiting?.positions.popFirst(), let events = waiting?.events {
                var bytes: [UInt8] = []
                events.append(position..<position + 1, to: &bytes)
                do throws(ProtobufError) {
                    take(.event(try WatchResponse(decoding: Bytes(bytes)).events[0]))
                } catch {
                    end(.ended("\(error)"))
                }
                continue
            }
            waiting = nil
            guard let handle, let delivery = handle.outbox.take(max: 1).first else { return }
            if handle.outbox.takeWantsDrainNotice(), !handle.drained() {
                // Without this notification, the hub would never send the remaining events.
                return end(.ended(ServerError.tooManyRequests.text))
            }
            switch delivery {
            case .created, .progress: break
            case .cancelled(_, _, let compactRevision, let reason, _):
                end(compactRevision > 0 ? .compacted : .ended(reason))
            case .events(_, _, _, let events):
                waiting = (
                    events, 0..<events.count, events.isInPlace ? DatabasePin(for: memory) : nil
                )
            }
        }
    }

    private func end(_ event: RecipeEvent) {
        let take = take
        stop()
        take?(event)
    }
}
