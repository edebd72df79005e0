//  The client ports of a member that does not serve yet.

package import EtcdHTTPServer
import RuntimeCore

/// Holds the bound client ports of a member until their listeners open. Callable from any thread.
package final class WaitingPorts: Sendable {
    private let ports: Locked<[ReservedPorts.Port]>

    package init(_ ports: [ReservedPorts.Port]) { self.ports = Locked(ports) }

    /// Lets connections wait in the kernel's accept queue, as they do while etcd starts.
    package func queueConnections() throws(ListenError) {
        for port in ports.withLock({ $0 }) { try port.socket.listen() }
    }

    /// Makes the ports refuse connections. Use it when the wait may be long, because proxies and
    /// clients do not switch to another member while a port accepts connections.
    package func refuseConnections() {
        ports.withLock { for port in $0 { port.socket.stopListening() } }
    }

    /// Returns the ports for their listeners. The other methods have no effect afterwards.
    package func take() -> [ReservedPorts.Port] { ports.withLock { exchange(&$0, with: []) } }

    package func close() { for port in take() { port.socket.close() } }
}
