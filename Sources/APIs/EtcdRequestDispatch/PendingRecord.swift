//  The audit record of a request whose result is not known yet.

import RuntimeCore

/// The audit record of a request in progress. It passes the record to the audit log exactly once:
/// with the request's result, or as `abandoned` when the last reference to it is released. Use on
/// the event loop of the request only.
package final class PendingRecord {
    package var record: AuditRecord
    /// The user that the request names, before its credentials are verified. It is recorded only if
    /// the request is denied.
    package var claimedUser = ""
    /// Whether the request may access data without credentials.
    package var needsNoUser = false
    /// False once the record has been passed on or discarded.
    package private(set) var isOpen = true
    private let trail: any AuditTrail
    private let user: () -> String?

    /// - Parameter user: returns the user of the request's token or certificate, if it is valid;
    ///   `nil` while authentication is disabled.
    package init(_ record: AuditRecord, _ trail: any AuditTrail, user: @escaping () -> String?) {
        self.record = record
        self.trail = trail
        self.user = user
    }

    deinit { note("abandoned", isDenied: false) }

    /// Looks up the user unless it is already known. This is done both before and after the
    /// request: a token may become valid only after the request has arrived, and the request itself
    /// may revoke the token.
    package func identify() {
        guard record.user.isEmpty else { return }
        if let name = user() { record.user = name } else { needsNoUser = true }
    }

    /// Returns whether the request may be executed. If so, its record will not be dropped.
    package func admit() -> Bool {
        identify()
        record.isAdmitted = trail.admits(record)
        return record.isAdmitted
    }

    /// Passes the record to the audit log, with the status that the client receives. Later calls
    /// have no effect until `reopen`.
    package func note(_ decision: String, isDenied: Bool) {
        guard isOpen else { return }
        identify()
        let isVerified = !record.user.isEmpty && !record.isUserClaimed
        record.isAnonymous = !isVerified && (isDenied || !needsNoUser)
        if isDenied, record.user.isEmpty { record.user = claimedUser }
        record.decision = decision
        record.isDenied = isDenied
        trail.note(record)
        discard()
    }

    /// Records the status of an HTTP response.
    package func note(status: Int) {
        note("\(status)", isDenied: [401, 403, 413, 421, 429].contains(status))
    }

    /// Closes the record without writing it, for example because another record covers the request.
    /// Frees the list of keys, because a stream may keep this object for a long time.
    package func discard() {
        isOpen = false
        needsNoUser = false
        record.keys = []
        record.readKeys = []
        record.details = []
        record.isAdmitted = false
        record.isRenewal = false
    }

    /// Begins the record of the next request of a stream.
    package func reopen() { isOpen = true }
}

/// The writer of an HTTP response that records its status.
package protocol AuditedResponder {
    /// The audit record of the request; `nil` without an audit log.
    var audit: PendingRecord? { get }
}
