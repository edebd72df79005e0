//  A watch that continues after its connection has failed.

import EtcdClient
import EtcdNet
import EtcdProto

actor Watcher {
    private static let reopenPause = Duration.milliseconds(100)

    private let cluster: ClusterClient
    /// Its start revision is that of the next event, as far as it is known.
    private var request: WatchCreateRequest
    private var stream: ClientStream<WatchResponse>?

    init(_ cluster: ClusterClient, _ request: WatchCreateRequest) {
        self.cluster = cluster
        self.request = request
    }

    /// Returns the next response with events, progress or the reason for the end; `nil` after that.
    /// One call at a time.
    func next() async throws(GRPCStatus) -> WatchResponse? {
        while true {
            do throws(GRPCStatus) {
                let stream = try await opened()
                guard let response = try await stream.next() else {
                    throw GRPCStatus(.unavailable, "the server ended the watch")
                }
                resumeAfter(response)
                if response.canceled || !response.created { return response }
            } catch {
                guard [.unavailable, .internal].contains(error.code) else { throw error }
                stream = nil
                if error.isRevocation { await cluster.discardToken() }
                try? await Task.sleep(for: Self.reopenPause)
                if Task.isCancelled { throw .canceled }
            }
        }
    }

    func requestProgress() {
        stream?.send(WatchRequest(request: .progress(WatchProgressRequest())))
    }

    private func opened() async throws(GRPCStatus) -> ClientStream<WatchResponse> {
        if let stream { return stream }
        let opened: ClientStream<WatchResponse> = try await cluster.open(
            "Watch/Watch", WatchRequest(request: .create(request)), requiresLeader: true,
            keepsOpen: true)
        stream = opened
        return opened
    }

    private func resumeAfter(_ response: WatchResponse) {
        if let last = response.events.last?.kv {
            request.startRevision = last.modRevision + 1
        } else if !response.created || request.startRevision == 0 {
            // Everything up to the revision of the header has been sent.
            let next = (response.header?.revision ?? 0) + 1
            request.startRevision = max(request.startRevision, next)
        }
    }
}
