//  The queries that `Admission` makes before a member serves its first client.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// Performs the queries that need the backup store or the replica. It makes no decisions.
struct ServiceQueries: Sendable {
    let parts: MemberComponents
    /// The password of `ETCD_ROOT_PASSWORD`.
    let rootPassword: String?

    func perform(_ query: Admission.Query) async -> Admission.Event {
        switch query {
        case .listStore: return await askStore { .files(try await $0.files()) }
        case .reportLoss(let report):
            return await askStore {
                try await report.write(to: $0)
                return .done
            }
        case .changeAuth(let step):
            let member = MemberQueries(handler: parts.handler, loop: parts.loops.peers.next())
            let reply: Reply? = await member.fetch {
                step.start(on: parts.handler, password: rootPassword, address: $0)
            }
            return Admission.Event(reply)
        case .refuseClients:
            parts.admission.clients.refuseConnections()
            if parts.admission.local.loss.state == .lost {
                parts.backups?.metrics.lossReport = .open
            }
            return .done
        default: preconditionFailure("\(query) needs no replica")
        }
    }

    /// Returns the result of a request to the store, or a failure after `storeSeconds`.
    private func askStore(
        _ request: @escaping @Sendable (any BackupStore) async throws -> Admission.Event
    ) async -> Admission.Event {
        guard let backups = parts.backups else { preconditionFailure("the member has no store") }
        let seconds: Int = ServiceConditions.storeSeconds
        return await withTaskGroup(of: Admission.Event?.self) { group in
            group.addTask {
                await unlessCancelled { () -> Admission.Event? in
                    do {
                        return try await request(backups.openStore())
                    } catch {
                        return .failed(BootstrapError(description: "\(error)"))
                    }
                }
            }
            group.addTask {
                try? await Task.sleep(for: .seconds(seconds))
                return nil
            }
            defer { group.cancelAll() }
            return (await group.next() ?? nil)
                ?? .failed(BootstrapError(description: "no response for \(seconds) s"))
        }
    }
}
