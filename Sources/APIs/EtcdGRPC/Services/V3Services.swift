//  The complete v3 API of a member.

package import EtcdRequestDispatch
package import EtcdRequests
package import RuntimeCore

package enum V3Services {
    /// Returns the methods of all services.
    ///
    /// - Parameter relay: forwards requests to the leader.
    /// - Parameter background: reads database snapshots for clients.
    package static func methods(
        _ handler: RequestHandler, relay: any QueryRelay & PromotionRelay,
        background: any BackgroundPool, health: HealthService = HealthService()
    ) -> [MethodDescriptor] {
        KVService(handler: handler).methods
            + WatchService(handler: handler).methods
            + LeaseService(handler: handler, relay: relay).methods
            + ClusterService.methods(handler, relay: relay)
            + MaintenanceService.methods(handler, background: background)
            + AuthService.methods(handler) + health.methods
            + LockService.methods(handler) + ElectionService.methods(handler)
    }
}
