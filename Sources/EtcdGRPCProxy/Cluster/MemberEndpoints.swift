//  Follows changes of the membership (--endpoints-auto-sync-interval).

import EtcdClient
import EtcdNet
import EtcdProto
import Logging
import NIOCore

extension MemberConnections {
    /// Replaces the endpoints by the client URLs of the members, again
    /// after each interval, until the task is cancelled.
    func followMembers(with client: Client, every interval: Duration, logger: Logger) async {
        var endpoints: [String] = []
        while !Task.isCancelled {
            do throws(GRPCStatus) {
                let response = try await client.call(
                    MemberListRequest(linearizable: true), timeout: .seconds(5))
                // A member without a name has not started yet.
                let urls = response.members.filter { !$0.name.isEmpty && !$0.isLearner }
                    .flatMap(\.clientURLs)
                if !urls.isEmpty, urls != endpoints {
                    logger.info(
                        "set etcd endpoints by autoSync",
                        metadata: ["endpoints": .array(urls.map { .string($0) })])
                    for client in clients { client.use(urls) }
                    endpoints = urls
                }
            } catch {
                logger.info("Auto sync endpoints failed.", metadata: ["error": "\(error)"])
            }
            try? await Task.sleep(for: interval)
        }
    }
}
