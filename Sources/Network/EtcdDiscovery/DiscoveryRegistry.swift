//  The key space where members register, independent of the API that serves it.

/// One member's registration.
struct RegisteredMember: Sendable, Hashable {
    /// The member's ID, which is the last part of the registration's key.
    let id: String
    /// The member's name with each of its peer URLs: `name=peerURL[,name=peerURL…]`.
    let value: String
}

/// All registrations, and the position after which to wait for the next one.
struct Registrations: Sendable, Hashable {
    /// The members in the order of their registration.
    var members: [RegisteredMember]
    /// The revision or index of the key space when they were read.
    var position: UInt64
}

enum RegistryFailure: Error, Sendable, Hashable {
    /// A failure that may be temporary: no connection, no response in time, or no leader.
    case transient(String)
    case permanent(DiscoveryError)
}

/// The keys of one discovery token.
protocol DiscoveryRegistry: Sendable {
    /// Returns the value of the size key, or `nil` if there is none.
    func size() async throws(RegistryFailure) -> String?
    func registrations() async throws(RegistryFailure) -> Registrations
    /// Registers a member. Returns false if its ID is already registered, unless the protocol
    /// allows members to register again.
    func register(_ member: RegisteredMember) async throws(RegistryFailure) -> Bool
    /// Returns when there may be changes after `position`, but at the latest after some minutes.
    func waitForEvent(after position: UInt64) async throws(RegistryFailure)
}
