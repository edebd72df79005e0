//  Rules for feature gates, and for the older flags of the same features.

struct FeatureGateRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    /// Returns the enabled gates.
    func check() -> Set<FeatureGate> {
        var chosen = settings.gates("feature-gates")
        for gate in FeatureGate.allCases where chosen[gate] == nil {
            chosen[gate] = chosen[gate.group]
        }
        for gate in FeatureGate.allCases {
            guard let flag = gate.formerFlag, settings.isSet(flag) else { continue }
            addFormerFlag(flag, of: gate, to: &chosen)
        }
        for gate in FeatureGate.allCases where chosen[gate] == false {
            guard let reason = gate.reasonAlwaysOn else { continue }
            findings.note(
                .warning, "feature-gates",
                "feature gate \(gate.rawValue)=false has no effect here: \(reason)")
        }
        let enabled = Set(
            FeatureGate.allCases.filter { chosen[$0] ?? $0.isEnabledByDefault })
        checkLeaseGates(enabled)
        return enabled
    }

    private func addFormerFlag(
        _ flag: String, of gate: FeatureGate, to chosen: inout [FeatureGate: Bool]
    ) {
        let value = settings.flag(flag)
        guard let isOn = chosen[gate] else {
            chosen[gate] = value
            findings.note(
                .warning, flag,
                "--\(flag) is deprecated, use --feature-gates=\(gate.rawValue)=\(value)")
            return
        }
        let successor = "--feature-gates=\(gate.rawValue)=\(isOn)"
        findings.error(
            flag,
            "cannot specify both flags: --\(flag)=\(value) and \(successor) at the same time, "
                + "please just use \(successor)",
            corrections: ["remove \(settings.line(flag, settings.text(flag)))"])
    }

    private func checkLeaseGates(_ enabled: Set<FeatureGate>) {
        let isCheckpointed = enabled.contains(.leaseCheckpoint)
        let isPersisted = enabled.contains(.leaseCheckpointPersist)
        if isPersisted, !isCheckpointed {
            findings.error(
                "feature-gates",
                "enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
                    + "LeaseCheckpoint")
        } else if isCheckpointed, !isPersisted {
            findings.note(
                .warning, "feature-gates",
                "Detected that checkpointing is enabled without persistence. Consider enabling "
                    + "feature gate LeaseCheckpointPersist")
        }
    }

    /// Returns the source address for connections to other members under the gate
    /// `SetMemberLocalAddr`. An empty text lets the system choose.
    func localAddress(among peerURLs: [ConfigURL]) -> String {
        let url = peerURLs.first { $0.hostIsIP && !$0.hostIsLoopback && !$0.hostIsWildcard }
        if let url {
            findings.note(
                .info, "feature-gates", "setting member local address", ["LocalAddr": url.host])
            return url.host
        }
        findings.note(
            .warning, "feature-gates",
            "unable to set a member local address due to lack of suitable local addresses",
            ["advertise-peer-urls": peerURLs.map(\.text).joined(separator: ",")])
        return ""
    }
}
