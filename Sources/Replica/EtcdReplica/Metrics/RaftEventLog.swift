//  Logs the events of the Raft core, with the texts that monitoring tools for etcd match
//  (Protocol/operations.md 2.1).

import Logging
import Raft

/// Writes a log message for each event of one member's Raft core.
struct RaftEventLog {
    let id: MemberID
    let logger: Logger

    func write(_ event: RaftEvent) {
        switch event {
        case .startedElection(let term):
            logger.info("\(id) is starting a new election at term \(term)")
        case .becameFollower(let term):
            logger.info("\(id) became follower at term \(term)")
        case .becamePreCandidate(let term):
            logger.info("\(id) became pre-candidate at term \(term)")
        case .becameCandidate(let term):
            logger.info("\(id) became candidate at term \(term)")
        case .becameLeader(let term):
            logger.info("\(id) became leader at term \(term)")
        case .leaderElected(let leader, let term):
            logger.info("raft.node: \(id) elected leader \(leader) at term \(term)")
        case .leaderLost(let leader, let term):
            logger.info("raft.node: \(id) lost leader \(leader) at term \(term)")
        case .leaderSuspected(let leader, let term):
            logger.info("\(id) was refused a connection by leader \(leader) at term \(term)")
        case .startedEarlyElection(let term):
            logger.info("\(id) is starting an early election for term \(term)")
        case .quorumLost(let term):
            logger.warning(
                "\(id) stepped down to follower since quorum is not active at term \(term)")
        case .startedTransfer(let target):
            logger.info("\(id) starts leadership transfer to \(target)")
        case .abortedTransfer(let target):
            logger.info("\(id) gave up leadership transfer to \(target)")
        case .ignoredConfChange(let reason):
            logger.warning("\(id) ignored a membership change: \(reason)")
        case .droppedInvalidMessage(let sender, let kind):
            logger.warning("\(id) dropped an invalid \(kind) message from \(sender)")
        case .conflictingLeader(let leader, let term):
            logger.error("\(id) has committed entries that leader \(leader) of term \(term) lacks")
        case .lostEntries(let committed, let last):
            logger.error(
                "\(id) has lost entries that it acknowledged",
                metadata: ["committed": "\(committed)", "last-index": "\(last)"])
        }
    }
}
