//  Feature gates: etcd's names, defaults and errors, and the older flags of the same features.

import EtcdConfig
import TestSupport
import Testing

@Suite("Feature gates", .oneAtATime)
struct FeatureGateTests {
    private func enabled(_ words: String...) -> Set<FeatureGate>? {
        started(load(words))?.featureGates
    }

    @Test("have the defaults and stages of etcd 3.7")
    func defaults() {
        #expect(enabled() == [.fastLeaseKeepAlive, .txnModeWriteWithSharedBuffer])
        let beta = FeatureGate.allCases.filter { $0.stage == .beta }
        #expect(beta == [.allBeta, .fastLeaseKeepAlive, .txnModeWriteWithSharedBuffer])
        #expect(Set(FeatureGate.allCases.map(\.stage.rawValue)) == ["ALPHA", "BETA"])
    }

    @Test("can be enabled and disabled", arguments: FeatureGate.allCases)
    func single(_ gate: FeatureGate) {
        let others = gate == .leaseCheckpointPersist ? "LeaseCheckpoint=true," : ""
        for isOn in [true, false] {
            let config = enabled("--feature-gates=\(others)\(gate.rawValue)=\(isOn)")
            #expect(config?.contains(gate) == isOn)
        }
    }

    @Test("include a gate of a later etcd, which changes nothing", arguments: [true, false])
    func later(isOn: Bool) {
        #expect(enabled("--feature-gates=NonBlockingDefrag=\(isOn)") == enabled())
    }

    @Test("of one stage are set together, unless they are set themselves")
    func groups() {
        let alpha = Set(FeatureGate.allCases.filter { $0.stage == .alpha })
        let standard: Set<FeatureGate> = [.fastLeaseKeepAlive, .txnModeWriteWithSharedBuffer]
        #expect(enabled("--feature-gates=AllAlpha=true") == alpha.union(standard))
        #expect(
            enabled("--feature-gates=PriorityRequest=false,AllAlpha=true")
                == alpha.union(standard).subtracting([.priorityRequest]))
        #expect(enabled("--feature-gates=AllBeta=false") == [])
        #expect(
            enabled("--feature-gates=AllBeta=false, FastLeaseKeepAlive = true,")
                == [.fastLeaseKeepAlive])
        #expect(enabled("--feature-gates=AllBeta=false,AllBeta=true")?.contains(.allBeta) == true)
    }

    @Test(
        "are rejected with etcd's errors",
        arguments: [
            ("AllAlpha", "missing bool value for AllAlpha"),
            (
                "AllAlpha=x",
                "invalid value of AllAlpha=x, err: strconv.ParseBool: parsing \"x\": invalid syntax"
                    + " (use true or false)"
            ),
            ("Nothing=true", "unrecognized feature gate: Nothing"),
            (
                "AllAlphas=true",
                "unrecognized feature gate: AllAlphas (did you mean AllAlpha?)"
            ),
        ])
    func rejected(text: String, message: String) {
        let flag = failure(load(["--feature-gates", text]))
        #expect(
            flag.message.hasPrefix("invalid value \"\(text)\" for flag -feature-gates: \(message)"))
        #expect(flag.code == 2)
        let variable = failure(load([], ["ETCD_FEATURE_GATES": text]))
        #expect(
            variable.message.contains(
                "invalid value \"\(text)\" for ETCD_FEATURE_GATES: \(message)")
        )
        #expect(variable.code == 1)
    }

    @Test(
        "have their older flags, which name the gate",
        arguments: FeatureGate.allCases.filter { $0.formerFlag != nil })
    func former(_ gate: FeatureGate) throws {
        let flag = try #require(gate.formerFlag)
        let others = gate == .leaseCheckpointPersist ? ["--feature-gates=LeaseCheckpoint=true"] : []
        for isOn in [true, false] {
            let outcome = load(["--\(flag)=\(isOn)"] + others)
            #expect(started(outcome)?.featureGates.contains(gate) == isOn)
            let successor = "--feature-gates=\(gate.rawValue)=\(isOn)"
            let warning = "--\(flag) is deprecated, use \(successor)"
            #expect(notices(outcome).contains { $0.level == .warning && $0.message == warning })
            let file = load(["--config-file=/c"], files: ["/c": "\(flag): \(isOn)"])
            if others.isEmpty {
                #expect(started(file)?.featureGates.contains(gate) == isOn)
            }
            let (text, code) = check(["--\(flag)=\(!isOn)", successor])
            #expect(
                text.contains(
                    "error: cannot specify both flags: --\(flag)=\(!isOn) and \(successor) at the "
                        + "same time, please just use \(successor)\n"))
            #expect(text.contains("   correct: remove --\(flag)=\(!isOn)\n"))
            #expect(code == 1)
        }
    }

    @Test("for checkpoints of leases depend on each other")
    func dependencies() {
        let message =
            "error: enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
            + "LeaseCheckpoint\n"
        for flag in [
            "--feature-gates=LeaseCheckpointPersist=true",
            "--experimental-enable-lease-checkpoint-persist",
        ] {
            let (text, code) = check([flag])
            #expect(text.contains(message) && code == 1, "\(text)")
        }
        let both = "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true"
        #expect(check([both]).text.hasPrefix("configuration: no problems\n"))
        #expect(
            check(["--feature-gates=LeaseCheckpoint=true"]).text.contains(
                "note: Detected that checkpointing is enabled without persistence. Consider "
                    + "enabling feature gate LeaseCheckpointPersist"))
    }

    @Test(
        "that cannot be disabled are reported",
        arguments: FeatureGate.allCases.filter { $0.reasonAlwaysOn != nil })
    func alwaysOn(_ gate: FeatureGate) throws {
        let reason = try #require(gate.reasonAlwaysOn)
        let note = "feature gate \(gate.rawValue)=false has no effect here: \(reason)"
        #expect(check(["--feature-gates=\(gate.rawValue)=false"]).text.contains(note))
        #expect(!check(["--feature-gates=\(gate.rawValue)=true"]).text.contains("no effect"))
    }

    @Test("select the address from which to connect to members")
    func localAddress() {
        let gate = "--feature-gates=SetMemberLocalAddr=true"
        let urls = "--initial-advertise-peer-urls=http://127.0.0.1:2380,http://[2001:db8::1]:2380"
        #expect(started(load([urls]))?.memberLocalAddress == "")
        #expect(started(load([urls, gate]))?.memberLocalAddress == "2001:db8::1")
        let outcome = load([gate, "--initial-advertise-peer-urls=http://host:2380"])
        #expect(started(outcome)?.memberLocalAddress == "")
        #expect(
            notices(outcome).contains {
                $0.message
                    == "unable to set a member local address due to lack of suitable local "
                    + "addresses"
            })
    }
}
