//  Calls that wait for room in the memory budget.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
package import RuntimeCore

extension ServerCall {
    /// The account of the call's connection.
    package var memory: ClientMemory { metadata.connection.memory }

    /// Reserves memory until the call sends a response or ends. It first releases the call's
    /// earlier reservation, so that calls cannot wait for each other.
    ///
    /// - Parameter afterWaiting: called when the memory is available, if the result is false and
    ///   the call has not ended by then.
    /// - Returns: whether the call has the memory now.
    func reserve(
        _ bytes: Int, _ kind: MemoryBudget.Kind, afterWaiting: @escaping () -> Void
    ) -> Bool {
        guard isOpen else { return false }
        reservation = nil
        reservation = MemoryReservation(
            bytes, kind, for: memory, on: eventLoop, afterWaiting: afterWaiting)
        return reservation?.isWaiting == false
    }

    /// Like `reserve`, but calls `body` in both cases.
    func withMemory(_ bytes: Int, _ kind: MemoryBudget.Kind, _ body: @escaping () -> Void) {
        if reserve(bytes, kind, afterWaiting: body) { body() }
    }

    /// Counts the lists of a request until the call ends. A list of empty elements takes a hundred
    /// times the memory of its encoded form.
    func count(decoded request: some ProtobufMessage, from payload: RequestPayload) {
        var bytes = (request as? TxnRequest)?.memoryBytes ?? 0
        if case .json(let json) = payload { bytes += json.memoryBytes }
        guard bytes > MemoryBudget.smallBytes else { return }
        decodedRequest = MemoryCharge(bytes, .connections, to: memory)
    }

    /// The memory that is reserved for the next response.
    var reservedResponseBytes: Int {
        if let reservation, reservation.kind == .responses { reservation.bytes } else { 0 }
    }

    /// Returns whether a response that takes this much memory may be sent now.
    func hasRoom(forResponse bytes: Int) -> Bool {
        bytes <= reservedResponseBytes || memory.admits(bytes, .responses)
    }
}
