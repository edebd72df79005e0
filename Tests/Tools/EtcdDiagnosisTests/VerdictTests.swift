//  `diagnose` says only what it knows: good, bad and unchecked results stay apart.

import EtcdDataDirectory
import EtcdNet
import EtcdProto
import NIOCore
import NIOPosix
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDiagnosis
@testable import EtcdHTTPClient
@testable import RuntimePosix

@Suite("The verdict of diagnose", .oneAtATime)
struct VerdictTests {
    private func report(_ change: (inout Measurements) -> Void) -> DiagnosisReport {
        var measured = Measurements.healthy()
        change(&measured)
        measured.derivePeerViews()
        return DiagnosisReport(measured, program: "x", platform: .host)
    }

    private func connections(to peers: Int...) -> String {
        peers.map { "etcd_network_active_peers{Remote=\"\($0)\"} 1\n" }.joined()
    }

    @Test("the report on a healthy cluster lists what was checked")
    func healthy() {
        let report = report {
            // None of these causes a finding. A short-lived certificate causes one only in its last
            // hours.
            $0.add("new", lifetime: 90 * Measurements.day, left: 25 * Measurements.day)
            $0.add("short", lifetime: Measurements.day, left: Measurements.day / 2)
            for place in 0..<3 {
                $0.setMetrics(place, #"etcd_swift_disk_available_bytes{directory="wal"} 3e8"#)
            }
        }
        #expect(
            report.text == """
                the cluster is healthy: 3 members
                  cluster:     ID c1, 2000 v3 keys at revision 5000
                  checked:     a linearizable read succeeds through a, b, c
                  checked:     a Raft entry is committed and applied through a, b, c
                  checked:     no alarm is active
                  checked:     all members have the same v3 keys
                  checked:     the fullest disk that was measured has 300 MB free
                  not checked: whether all members have the same v2 keys and leases

                """)
        #expect(report.json.hasPrefix(#"{"healthy":true,"findings":[],"quorum":true,"#))
    }

    @Test("an alarm for the memory sends the operator to a stopped voter before any deletion")
    func stoppedVoter() {
        let text = report {
            $0.alarms = [AlarmMember(memberID: 2, alarm: .nospace)]
            $0.setMetrics(1, storedMemory(keys: 76) + #"etcd_swift_memory_alarm{server_id="2"} 1"#)
            $0.members[2].status = nil
        }.text
        #expect(text.contains("start c first") && !text.contains("stop all writes"), "\(text)")
    }

    @Test("the report names the memory limit of each member, also if the memory is a problem")
    func memoryLimits() {
        let limits = [("machine", "8e9"), ("memory.high", "2.56e8"), ("machine", "8e9")].map {
            "etcd_swift_memory_limit_bytes{source=\"\($0)\"} \($1)\n"
        }
        let lines = """
              memory:      a, c: 8.0 GB (the whole machine)
              memory:      b: 256 MB (memory.high)

            """
        for keys in [0, 74] {
            let report = report {
                for place in 0..<3 {
                    $0.setMetrics(place, limits[place] + storedMemory(keys: keys))
                }
            }
            #expect(report.text.contains(lines) && report.passes == (keys == 0))
            #expect(report.json.contains(#""b: 256 MB (memory.high)"],"#))
        }
    }

    @Test("a cluster is not called healthy if a check is missing")
    func incomplete() {
        let reports = [
            report {
                $0.uncomparedBytes = 900_000_000
                for place in 0..<3 { $0.members[place].hash = nil }
            },
            report { $0.members[1].hash = nil }, report { $0.members[1].hash?.compactRevision = 1 },
            report { $0.members[1].metrics = nil }, report { $0.members[1].read = .notTried },
            report { $0.knowsAlarms = false }, report { $0.keyCount = nil },
            report { $0.ambiguousHosts = ["etcd"] }, report { $0.members[1].proposal = .notTried },
        ]
        for report in reports {
            #expect(report.passes && !report.text.contains("healthy"), "\(report.text)")
            #expect(report.json.hasPrefix(#"{"healthy":null,"#))
        }
        #expect(reports[0].text.contains("(--compare reads 900 MB on each)"))
    }

    @Test("the peers decide whether an unreachable member is down")
    func unreachable() {
        func seenFromOneMember(_ metrics: String) -> DiagnosisReport {
            report {
                for place in 1...2 { $0.silence(place) }
                $0.setMetrics(0, metrics)
            }
        }
        let whole = seenFromOneMember(connections(to: 2, 3))
        #expect(whole.passes && whole.isHealthy == nil)
        #expect(whole.text.hasPrefix("note: b, c could not be examined from this host\n"))
        #expect(
            seenFromOneMember(connections(to: 2)).text.hasPrefix(
                "problem: c does not respond: the next failure stops all writes\n"))
    }

    @Test("an endpoint that rejects the token is not taken for a removed member")
    func unknownCluster() {
        let report = report {
            $0.addEndpoint("x:1", member: 1, lists: 1)
            $0.addEndpoint("y:1", cluster: 0, member: 2)
            $0.endpoints[1].isSeenWithoutLogin = true
            $0.endpoints[1].read = .failed("invalid auth token")
        }
        #expect(report.text.contains("#several-clusters") && !report.text.contains("#removed"))
    }

    @Test("a mistyped endpoint is not a stopped member")
    func mistakes() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        _ = try await HostLookup.shared.result(for: "etdc", on: loop) {
            .failure(HostAddresses.Failure(description: ""))
        }.get()
        #expect(ConnectionMistake(at: "http://etdc", error: "") == .unknownHost)
        #expect(ConnectionMistake(at: "http://a", error: "refused") == .noPort)
        #expect(ConnectionMistake(at: "http://a:2379", error: "refused") == nil)
        let alert = "a: remote error: tls: "
        #expect(
            ConnectionMistake(at: "https://a", error: alert + "bad certificate")
                == .clientCertificate)
        #expect(ConnectionMistake(at: "https://a:1", error: alert + "internal error") == nil)
    }

    @Test("the view from one side of a partition is not reported as the state of the cluster")
    func partition() {
        let minority = report {
            $0.isolate(0)
            for place in 1...2 { $0.silence(place) }
        }
        #expect(minority.isHealthy == false && minority.json.contains(#""quorum":null"#))
        #expect(minority.text.contains("may still have a quorum"))
        #expect(!minority.text.contains("the cluster has no quorum"))
        #expect(report { $0.isolate(0) }.text.contains("the other members have a quorum"))
        let lost = report {
            for place in 0...1 { $0.isolate(place) }
            $0.silence(2)
        }
        #expect(lost.text.contains("the cluster has no quorum"))
    }

    @Test(
        "the step for no-majority fits its cause",
        arguments: [
            (MemberWait.Activity.starting, MemberWait.Cause?.some(.partlyEmpty), "", "the same"),
            (.starting, .otherCluster, "", "#cluster-id-mismatch"),
            (.starting, nil, "b: remote error: tls: bad certificate", "check the issuer"),
            (.joining, nil, "a member of the cluster is down", "may have a quorum"),
            (.starting, nil, "b is\nother-cluster", "start the other members"),
        ])
    func step(
        activity: MemberWait.Activity, cause: MemberWait.Cause?, reason: String, advice: String
    ) throws {
        let sent = MemberWait(activity, situation: .noMajority, reason: reason, cause: cause)
        var measured = Measurements()
        measured.waiting = [("x:1", try #require(MemberWait(text: sent.text[...])))]
        #expect(Diagnosis.findings(in: measured).first?.step?.contains(advice) == true)
    }

    @Test("a member of another cluster is not told to check its network")
    func otherClusterBesideQuorum() {
        var measured = Measurements.healthy("a", "b", "c")
        let wait = MemberWait(.starting, situation: .noMajority, reason: "", cause: .otherCluster)
        measured.waiting = [("x:1", wait)]
        #expect(measured.hasConfirmedQuorum)
        #expect(Diagnosis.findings(in: measured).first?.step?.contains("id-mismatch") == true)
    }

    @Test(
        "other processes cannot control the terminal",
        arguments: ["\u{1b}", "\u{9b}", "\u{7f}", "\r\n", "\u{202e}", "\u{2028}"])
    func controlCharacters(_ control: String) {
        let report = report {
            $0.members[0].name = "~\(control)|"
            $0.members[0].healthError = "~\(control)|"
            $0.waiting = [("x:1", MemberWait(.forming, situation: nil, reason: "~\(control)|"))]
        }
        for output in [report.text, report.json] {
            let inside = output.unicodeScalars.split(separator: "~").dropFirst()
                .flatMap { $0.prefix { $0 != "|" } }
            #expect(Set(inside) == [" "])
        }
    }

    @Test("rejected calls are a warning only in a cluster that comes from an older release")
    func lockouts() {
        var measured = Measurements.healthy()
        measured.setLockout(age: 300, clusterVersion: "3.4")
        #expect(Diagnosis.lockedOutClients(measured).map(\.severity) == [.warning])
    }

    @Test("no summary contradicts its evidence")
    func summaries() {
        func summaries(_ change: (inout Measurements) -> Void) -> [String] {
            var measured = Measurements.healthy()
            change(&measured)
            return Diagnosis.findings(in: measured).map(\.summary)
        }
        func steady(_ page: String) -> [String] {
            summaries { $0.setMetrics(0, page, earlier: page) }
        }
        let mvcc = "etcd_debugging_mvcc"
        #expect(steady("\(mvcc)_watcher_total 1200\n\(mvcc)_watch_stream_total 1") == [])
        #expect(
            steady("\(mvcc)_watcher_total 200000\n\(mvcc)_watch_stream_total 1")
                == ["clients of a keep very many watches"])
        #expect(steady("etcd_server_slow_apply_total 500") == ["a has executed requests slowly"])
        #expect(summaries { $0.setLockout(age: Measurements.day) } == [])
        #expect(
            summaries { $0.setCatchUp(step: "entries", problem: "none", received: 1_000) }
                == ["b is behind the leader"])
        #expect(
            summaries { $0.alarms = [AlarmMember(memberID: 2, alarm: .nospace)] }
                == ["writes fail: the alarm NOSPACE of b is still active"])
        #expect(
            summaries {
                $0.members[0].status?.dbSize = 8 << 30
                $0.setMetrics(0, #"etcd_swift_disk_available_bytes{directory="data"} 6e9"#)
            } == ["the disk of a has no room for a second copy of the database"])
        // The v2 keys fill this database, and not its history.
        #expect(
            summaries {
                $0.members[0].status?.dbSizeInUse = 60 << 20
                $0.setMetrics(0, "\(mvcc)_keys_total -1997\netcd_swift_v2_keys_bytes 5e7")
            } == [])
    }

    @Test("names the v2 keys of the member that has applied the most entries")
    func v2Keys() {
        var measured = Measurements.healthy()
        for (place, (applied, keys)) in [(7, 900), (9, 300)].enumerated() {
            measured.setMetrics(
                place,
                "etcd_server_proposals_applied_total \(applied)\netcd_swift_v2_keys \(keys)\n"
                    + "etcd_swift_v2_keys_bytes 2.62e8")
        }
        let report = DiagnosisReport(measured, program: "x")
        #expect(report.text.contains("2000 v3 keys at revision 5000, 300 v2 keys (262 MB)\n"))
    }

    @Test(
        "names the commands of the platform",
        arguments: [
            (Platform.host, "systemctl status 'etcd*'  # on b"),
            (.container, "docker ps --all  # for b"),
            (.pod(name: "a"), "kubectl describe pod b"),
        ])
    func platform(_ platform: Platform, command: String) {
        var measured = Measurements.healthy("a", "b", "c")
        measured.members[1].status = nil
        #expect(
            DiagnosisReport(measured, program: "x", platform: platform).text.contains(
                "next:     \(command)\n"))
    }
}
