//  One attempt of `Admission` to reach a decision, with the responses that it has had so far.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import Logging
import Raft
import RuntimeCore

/// One attempt to reach a decision. It lets code that needs responses from the network be written
/// sequentially, although `Admission` cannot block.
///
/// A method that needs a response which the round lacks throws `Unanswered`. `Admission` makes that
/// query, and runs the round again from its beginning. A failed query throws its `BootstrapError`.
struct Round: Sendable {
    struct Unanswered: Error {
        let query: Admission.Query
    }

    let local: LocalMember
    var responses: [Admission.Query: Admission.Event] = [:]
    /// When each notice that has been logged is due again, by its subject.
    var reminders: [String: Instant] = [:]
    /// The time, the callers and the admission record when the round began. They stay fixed, so
    /// that each run of the round makes the same queries.
    private(set) var now = Instant(nanoseconds: 0)
    private(set) var callers: [String] = []
    private(set) var record = AdmissionRecord()
    private var changes = 0

    init(_ local: LocalMember) { self.local = local }

    var settings: AdmissionSettings { local.settings }

    mutating func begin(at now: Instant) {
        self.now = now
        callers = local.contacts.callers
        record = local.disk.record
        responses = [:]
        reminders = reminders.filter { now < $0.value }
        changes = local.disk.status.withLock { $0.changes }
    }

    var hasChangedFiles: Bool { local.disk.status.withLock { $0.changes } != changes }

    func isDue(_ subject: String) -> Bool { reminders[subject] == nil }

    func seconds(since start: Instant) -> Int { Int(now.nanoseconds(since: start) / 1_000_000_000) }

    @discardableResult
    func ask(_ query: Admission.Query) throws -> Admission.Event {
        guard let response = responses[query] else { throw Unanswered(query: query) }
        if case .failed(let error) = response { throw error }
        return response
    }

    /// Like `ask`, but returns the error of a failed query, and otherwise `nil`.
    func failure(of query: Admission.Query) throws(Unanswered) -> BootstrapError? {
        guard let response = responses[query] else { throw Unanswered(query: query) }
        if case .failed(let error) = response { return error }
        return nil
    }

    // MARK: Peers

    /// Requests the state of the processes at these peer URLs. `id` and `clusterID` identify this
    /// member to them.
    func survey(_ urls: some Sequence<String>, as id: MemberID = .none, of clusterID: UInt64 = 0)
        throws -> Survey
    {
        try survey(Question(urls: Set(urls).sorted(), member: id, clusterID: clusterID))
    }

    /// Requests the state of the processes that have connected to this one, and of the other
    /// members of their cluster. Skips the URLs of `known`.
    func surveyCallers(except known: [Member]) throws -> Survey {
        let urls = known.flatMap(\.peerURLs)
        let first = try survey(Set(callers).subtracting(urls)).reports.first
        let listed = first?.members.prefix(PeerContacts.callersMax).compactMap(\.peerURLs.first)
        return try survey(Set(callers + (listed ?? [])).subtracting(urls))
    }

    /// Returns each URL at which a process runs as member `id`, with whether that is this very
    /// process.
    func processes(of id: MemberID, in clusterID: UInt64, at urls: [String]) throws -> [String:
        Bool]
    {
        let question = Question(
            urls: Set(urls).sorted(), member: id, clusterID: clusterID, identifiesEtcd: true)
        let found = try survey(question).reports.filter {
            $0.member == id && $0.clusterID == clusterID && id != .none
        }
        return Dictionary(found.map { ($0.url, $0.process == local.process) }) { first, _ in first }
    }

    func survey(_ question: Question) throws -> Survey {
        guard !question.urls.isEmpty, case .survey(let survey) = try ask(.survey(question))
        else { return Survey() }
        return survey
    }

    /// Returns the hashes of those peers that have one for the revision, by their URLs.
    func hashes(of peers: [PeerReport], at revision: Int64) throws -> [String: HashKVResponse] {
        guard let clusterID = peers.first?.clusterID,
            case .hashes(let hashes) = try ask(
                .hashes(peers.map(\.url), clusterID: clusterID, revision: revision))
        else { return [:] }
        return hashes
    }

    /// Returns the reports with the revisions of the peers that run etcd filled in. etcd tells its
    /// revision on the peer port only in the response to a hash request.
    func addingRevisions(to peers: [PeerReport]) throws -> [PeerReport] {
        let hashes = try hashes(of: peers.filter { $0.isEtcd && $0.isRunning }, at: 0)
        return peers.map { peer in
            var peer = peer
            if let revision = hashes[peer.url]?.header?.revision {
                peer.dataSummary.revision = revision
            }
            return peer
        }
    }

    /// Returns true if all these peers had different keys than this member at this member's
    /// revision. Returns `nil` if no peer has a hash that can be compared with `hash`.
    func hasOwnKeys(_ own: DataSummary, hash: HashKVResponse?, against peers: [PeerReport]) throws
        -> Bool?
    {
        // A member without keys has nothing to lose, and etcd's hash of no keys depends on its
        // release.
        guard let hash, own.keys != 0 else { return nil }
        let theirs = try hashes(of: peers, at: own.revision).values
            .filter { $0.compactRevision == hash.compactRevision }
        return theirs.isEmpty ? nil : !theirs.contains { $0.hash == hash.hash }
    }

    /// Returns the `other-data` notice of a member whose data conflicts with that of these peers.
    /// It tells the operator what each side holds.
    func conflict(of own: DataSummary, with peers: [PeerReport]) throws -> Notice {
        let isLogged = isDue(Notice.otherData(against: peers, reason: "").subject)
        let counted = isLogged ? try addingRevisions(to: peers) : peers
        let theirs = counted.map { "\($0.title) has \($0.dataSummary)" }.joined(separator: "; ")
        return .otherData(
            against: peers,
            reason: "this member has \(own); \(theirs). This member serves no clients. If any "
                + "member runs with a wrong or empty data directory, put the right one back")
    }
}
