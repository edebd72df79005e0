//  The requests of `Admission` to the peer ports of other machines.

import EtcdAdmission
package import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

extension SimulatedCluster {
    private static let timeoutNanoseconds: UInt64 = 2_000_000_000

    func survey(
        _ question: Question, by member: SimulatedMember, in host: SimulatedHost,
        _ done: @escaping SimulatedHost.Action<Survey>
    ) {
        request(question.urls, by: member, in: host) { [unowned self] peer, url, respond in
            respond(report(of: peer, at: url, for: question, by: member))
        } done: { [unowned self] reports in
            var survey = Survey()
            for url in question.urls {
                if let report = reports[url] ?? invented(for: url) {
                    survey.reports.append(report)
                } else {
                    survey.failures[url] = "no response"
                }
            }
            try done(survey)
        }
    }

    private func report(
        of peer: SimulatedMember, at url: String, for question: Question, by caller: SimulatedMember
    ) -> PeerReport? {
        guard let start = peer.start, start.isListening else { return nil }
        var report = start.local.reporter.report(for: question.member, of: question.clusterID)
        guard peer.release.program == .etcdSwift, caller.release.program == .etcdSwift else {
            var reduced = PeerReport(ofEtcd: report.cluster, at: url)
            if question.identifiesEtcd, peer !== caller, report.member == question.member {
                reduced.member = report.member
                reduced.clusterID = report.clusterID
            }
            return reduced
        }
        report.receivedBytes = peer.process?.received.mapValues { Double($0.bytes) } ?? [:]
        let parsed = PeerReport(text: report.text, from: url)
        if report.offer != nil { peer.lastOffer = parsed }
        return parsed
    }

    /// For a planted bug: returns the last bootstrap offer of a peer that does not respond.
    private func invented(for url: String) -> PeerReport? {
        plan.mutation == .reusesLastOffer ? machine(at: [url])?.lastOffer : nil
    }

    func hashes(
        at urls: [String], of clusterID: UInt64, _ revision: Int64, by member: SimulatedMember,
        in host: SimulatedHost, _ done: @escaping SimulatedHost.Action<[String: HashKVResponse]>
    ) {
        request(
            urls, by: member, in: host,
            serve: { peer, _, respond in
                guard let replica = peer.process?.replica, replica.members.clusterID == clusterID
                else { return respond(nil) }
                var hash = try? replica.v3.reader.hashKV(at: revision)
                hash?.header = peer.process?.handler.header(
                    revision: replica.v3.reader.currentRevision)
                respond(hash)
            }, done: done)
    }

    func fetchDatabase(
        of source: Member, to member: SimulatedMember, in host: SimulatedHost,
        _ done: @escaping SimulatedHost.Action<Admission.Event>
    ) {
        if machine(at: source.peerURLs)?.release.program == .etcd, plan.hasUsers,
            !member.hasCredentials
        {
            let error = BootstrapError(description: "permission denied", situation: .noLogin)
            return host.after(0) { try done(.failed(error)) }
        }
        request(source.peerURLs, by: member, in: host) { peer, _, respond in
            guard let process = peer.process, process.replica.status.corruption?.part != .database
            else { return respond(nil) }
            let address = process.procedures.address { reply in
                if case .database(let pinned, _, _) = reply { respond(pinned.image) }
            }
            _ = process.handler.maintenance.openDatabase(address: address)
        } done: { (images: [String: [UInt8]]) in
            guard let image = images.values.first else {
                return try done(.failed(BootstrapError(description: "no database has arrived")))
            }
            let path = RepairFiles(SimulatedMember.directory, in: member.disk).receivedDatabase
            try member.disk.createDirectory(SimulatedMember.directory.snapshots, permissions: 0o700)
            let file = try member.disk.open(path, .replace, permissions: 0o600)
            try file.write(image, at: 0)
            try file.sync()
            file.close()
            try done(.done)
        }
    }

    /// Sends a request to each URL. Calls `done` with the responses when all have arrived, or after
    /// the timeout.
    ///
    /// - Parameter serve: responds with `nil` to refuse the connection.
    private func request<Value>(
        _ urls: [String], by member: SimulatedMember, in host: SimulatedHost,
        serve:
            @escaping (SimulatedMember, _ url: String, _ respond: @escaping (Value?) -> Void) ->
            Void,
        done: @escaping SimulatedHost.Action<[String: Value]>
    ) {
        var values: [String: Value] = [:]
        var pending: Int = urls.count
        host.after(Self.timeoutNanoseconds) {
            if exchange(&pending, with: 0) > 0 { try done(values) }
        }
        for url in urls {
            let peer = machine(at: [url])
            // An address that no machine has any more is refused at once.
            guard let there = arrival(from: member.number, to: peer?.number ?? member.number)
            else { continue }
            let respond = { [unowned self] (value: Value?) in
                guard let back = arrival(from: peer?.number ?? member.number, to: member.number)
                else { return }
                host.after(back - time.now) {
                    guard pending > 0 else { return }
                    values[url] = value
                    pending = pending - 1
                    if pending == 0 { try done(values) }
                }
            }
            after(there - time.now) { [unowned self] in
                guard let peer, peer.start != nil else { return respond(nil) }
                processHost(peer).after(0) { serve(peer, url, respond) }
            }
        }
    }
}

extension BackendSnapshot {
    /// The database as a file; `nil` if it cannot be read.
    package var image: [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: imageBytes)
        let isWhole = bytes.withUnsafeMutableBytes { buffer in
            (try? readImage(at: 0, into: buffer)) == buffer.count
        }
        return isWhole ? bytes : nil
    }
}
