//  Many watches on one gRPC call. After a failure they continue on a new call, without missing or
//  duplicate events.

import EtcdHTTPClient
package import EtcdNet
package import EtcdProto
import NIOCore
package import RuntimeCore

/// Receives the responses of one watch, on the event loop of its stream.
package protocol WatchReceiver: AnyObject {
    /// Receives a response of the watch.
    /// - Only the first response has `created`, however often the watch is resumed.
    /// - A response with `canceled` is the last one. It has `created`, too, if the watch was
    ///   rejected.
    /// - A response without events reports progress. Its `watchID` is negative if it follows
    ///   `WatchStream.requestProgress`.
    func received(_ response: WatchResponse)
    /// The watch has ended because its stream cannot continue.
    func failed(_ status: GRPCStatus)
    /// The watch has been resumed on a member whose current revision is `revision`.
    func resumed(at revision: Int64)
}

extension WatchReceiver {
    package func resumed(at revision: Int64) {}
}

/// One watch, with the position from which it continues.
package final class StreamedWatch {
    /// The request that creates or resumes the watch. Its start revision is that of the next event.
    /// For a watch without a start revision, it is 0 until a member has created the watch.
    fileprivate var request: WatchCreateRequest
    /// The revision of the next event, without regard to progress notifications. They are ignored
    /// here because etcd before 3.4.25 and 3.5.8 responds to a progress request at once, and sends
    /// earlier events afterwards.
    fileprivate var firstUnseen: Int64
    fileprivate let receiver: any WatchReceiver
    fileprivate var hasReportedCreation = false
    /// Whether the client has authenticated again since the watch was last created.
    fileprivate var hasTriedLogin = false
    /// The ID that the member gave the watch, and the member's revision at that time; `nil` until
    /// the member has created the watch.
    fileprivate var creation: (id: Int64, revision: Int64)?
    /// How many of the next progress responses may have been sent before the member created this
    /// watch.
    fileprivate var earlierProgressRequests = 0

    /// - Parameter request: its `watchID` and `fragment` are ignored.
    package init(_ request: WatchCreateRequest, receiver: any WatchReceiver) {
        self.request = request
        self.request.watchID = 0
        self.request.fragment = false
        firstUnseen = request.startRevision
        self.receiver = receiver
    }
}

/// Runs any number of watches over one gRPC call, which stays open as long as there is a watch. Use
/// on the event loop of its channel only.
package final class WatchStream: GRPCClientCallDelegate {
    /// The pause before a new call grows by this step with each failure, up to twenty steps.
    private static let pauseStep = TimeAmount.milliseconds(25)
    /// After this many failed calls, the pauses between them add up to three seconds, which is
    /// enough time for an election.
    private static let electionFailures = 16
    /// The most calls in a row that may be rejected for their credentials.
    private static let rejectionsMax = 100

    private let channel: ClusterChannel
    private let options: CallOptions
    private var watches: [ObjectIdentifier: StreamedWatch] = [:]
    private var call: ClusterCall?
    private var isPausing = false
    /// The watches whose creation was requested and not yet confirmed, oldest first. Responses are
    /// matched to them by order, because members before 3.4 and etcd's proxy ignore the IDs that a
    /// client chooses. `nil` stands for a watch that has been removed since.
    private var creating: ArraySlice<StreamedWatch?> = []
    private var created: [Int64: StreamedWatch] = [:]
    /// The number of progress requests without a response. A member need not respond to them.
    private var progressRequests = 0
    /// The number of calls that have failed since a watch was last created. `rejections` counts the
    /// rejected credentials.
    private var failures = 0
    private var rejections = 0

    /// - Parameter options: without a deadline.
    package init(_ channel: ClusterChannel, options: CallOptions = CallOptions()) {
        self.channel = channel
        self.options = options
    }

    package var isEmpty: Bool { watches.isEmpty }

    /// Starts a watch. One that was removed continues where it stopped, also on another stream.
    package func add(_ watch: StreamedWatch) {
        guard watches.updateValue(watch, forKey: ObjectIdentifier(watch)) == nil else { return }
        if !isPausing { create(watch) }
    }

    /// Stops a watch. Its receiver is not called again.
    package func remove(_ watch: StreamedWatch) {
        guard watches.removeValue(forKey: ObjectIdentifier(watch)) != nil else { return }
        if let id = watch.creation?.id {
            created[id] = nil
            cancel(id)
        } else if let index = creating.firstIndex(where: { $0 === watch }) {
            creating[index] = nil
        }
        watch.creation = nil
        if watches.isEmpty { endCall() }
    }

    /// Requests a progress notification for all watches. A member sends it only if every watch of
    /// the stream has caught up and none starts in the future.
    package func requestProgress() {
        guard let call else { return }
        progressRequests += 1
        call.send(WatchRequest(request: .progress(WatchProgressRequest())))
    }

    // MARK: The call

    private func create(_ watch: StreamedWatch) {
        creating.append(watch)
        watch.earlierProgressRequests = progressRequests
        let request = WatchRequest(request: .create(watch.request))
        if let call { return call.send(request) }
        call = channel.begin(.watch, request, options: options, receiver: self)
    }

    private func cancel(_ id: Int64) {
        call?.send(WatchRequest(request: .cancel(WatchCancelRequest(watchID: id))))
    }

    private func endCall() {
        let ended = call
        call = nil
        creating = []
        created = [:]
        progressRequests = 0
        for watch in watches.values { watch.creation = nil }
        ended?.abort()
    }

    /// Creates all watches again on a new call.
    private func resume() {
        endCall()
        isPausing = true
        channel.loop.assumeIsolated().scheduleTask(in: Self.pauseStep * min(failures, 20)) {
            self.isPausing = false
            for watch in self.watches.values { self.create(watch) }
        }
        failures += 1
    }

    private func fail(_ status: GRPCStatus) {
        endCall()
        let failed = watches.values
        watches = [:]
        for watch in failed { watch.receiver.failed(status) }
    }

    // MARK: GRPCClientCallDelegate

    package func received(_ message: Bytes) {
        do throws(GRPCStatus) {
            let response = try WatchResponse(received: message)
            // Receivers add to revisions, which must not overflow.
            func isValid(_ revision: Int64?) -> Bool { (0..<Int64.max - 1).contains(revision ?? 0) }
            guard isValid(response.header?.revision),
                response.events.allSatisfy({ isValid($0.kv?.modRevision) })
            else { throw GRPCStatus(.internal, "the server sent a watch an invalid revision") }
            if response.created {
                receiveCreation(response)
            } else if let watch = created[response.watchID] {
                deliver(response, to: watch)
            } else if response.watchID < 0, response.events.isEmpty, !response.canceled {
                receiveProgress(response)
            }
        } catch {
            fail(error)
        }
    }

    package func ended(_ status: GRPCStatus) {
        // If there is no call, this stream has ended it itself.
        guard let token = call?.token else { return }
        let continues: Bool
        if status.isRevocation {
            continues = logsIn
            channel.login.discard(token)
        } else if status == .noLeader, options.requiresLeader {
            // etcd rejects a new call at once, although an open one would outlast an election.
            let isResuming =
                created.isEmpty && watches.values.contains(where: \.hasReportedCreation)
            continues =
                channel.balancer.hasAlternative || isResuming && failures < Self.electionFailures
        } else {
            continues = status.isLoss && (channel.waitsForMembers || !created.isEmpty)
        }
        if continues, !channel.isClosed { resume() } else { fail(status) }
    }

    // MARK: Responses

    private var logsIn: Bool { options.token == nil && channel.login.hasUser }

    private func receiveCreation(_ response: WatchResponse) {
        guard let next = creating.popFirst() else { return }
        guard let watch = next else {
            if !response.canceled { cancel(response.watchID) }
            return
        }
        var response = response
        response.created = !watch.hasReportedCreation
        if response.canceled {
            if renewsLogin(for: watch, after: response.cancelReason) { return resume() }
            return deliver(response, to: watch)
        }
        failures = 0
        watch.hasTriedLogin = false
        if creating.isEmpty { rejections = 0 }
        let revision = response.header?.revision ?? 0
        watch.creation = (response.watchID, revision)
        created[response.watchID] = watch
        if watch.request.startRevision == 0 { watch.request.startRevision = revision + 1 }
        watch.hasReportedCreation = true
        guard response.created else { return watch.receiver.resumed(at: revision) }
        watch.receiver.received(response)
    }

    /// Returns whether a rejected watch may succeed on a new call with a new token. A call keeps
    /// the token with which it began, and that token may have expired since.
    private func renewsLogin(for watch: StreamedWatch, after reason: String) -> Bool {
        guard options.token == nil, let token = call?.token, rejections < Self.rejectionsMax
        else { return false }
        rejections += 1
        if channel.login.recovers(from: reason, token: token) { return true }
        // etcd 3.4 and early releases of 3.5 give this reason for an invalid token, too.
        guard logsIn, reason.hasSuffix(ChannelLogin.permissionDenied), !watch.hasTriedLogin
        else { return false }
        watch.hasTriedLogin = true
        channel.login.discard(token)
        return true
    }

    private func deliver(_ response: WatchResponse, to watch: StreamedWatch) {
        if response.canceled {
            remove(watch)
        } else {
            // Without events, everything up to the revision of the header has been sent.
            let last = response.events.last?.kv?.modRevision ?? response.header?.revision ?? 0
            // A member that lags behind the previous one reports less than the watch has seen.
            if response.events.isEmpty {
                guard last + 1 >= watch.request.startRevision else { return }
            } else {
                guard last >= watch.firstUnseen else { return }
                watch.firstUnseen = last + 1
            }
            watch.request.startRevision = last + 1
        }
        watch.receiver.received(response)
    }

    /// Passes the response to a progress request to the watches for which it is valid.
    ///
    /// A member may prepare the progress response, then create a watch, and send the progress
    /// response last. If the new watch starts at a past revision, that response would make it skip
    /// events. Such a watch does not receive the response, and progress is requested again.
    private func receiveProgress(_ response: WatchResponse) {
        progressRequests = max(0, progressRequests - 1)
        let revision = response.header?.revision ?? 0
        var isInDoubt = false
        for (id, watch) in created where created[id] === watch {
            let mayBeEarlier =
                watch.earlierProgressRequests > 0 && revision <= watch.creation?.revision ?? 0
            watch.earlierProgressRequests = max(0, watch.earlierProgressRequests - 1)
            if mayBeEarlier, watch.request.startRevision <= revision {
                isInDoubt = true
            } else {
                deliver(response, to: watch)
            }
        }
        if isInDoubt { requestProgress() }
    }
}
