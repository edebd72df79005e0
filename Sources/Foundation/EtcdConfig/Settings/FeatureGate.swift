//  The feature gates of etcd 3.6 and 3.7, which `--feature-gates` sets.

import CommandLineParser

/// A gate with etcd's name as raw value. `ServerConfig.featureGates` contains the enabled ones.
package enum FeatureGate: String, Sendable, CaseIterable {
    case allAlpha = "AllAlpha"
    case allBeta = "AllBeta"
    case compactHashCheck = "CompactHashCheck"
    case fastLeaseKeepAlive = "FastLeaseKeepAlive"
    case initialCorruptCheck = "InitialCorruptCheck"
    case leaseCheckpoint = "LeaseCheckpoint"
    case leaseCheckpointPersist = "LeaseCheckpointPersist"
    case priorityRequest = "PriorityRequest"
    case setMemberLocalAddr = "SetMemberLocalAddr"
    case stopGRPCServiceOnDefrag = "StopGRPCServiceOnDefrag"
    case txnModeWriteWithSharedBuffer = "TxnModeWriteWithSharedBuffer"

    /// How mature a feature is. The raw values are the labels of the metric
    /// `etcd_server_feature_enabled`.
    package enum Stage: String, Sendable {
        case alpha = "ALPHA"
        case beta = "BETA"
    }

    package var stage: Stage {
        switch self {
        case .allBeta, .fastLeaseKeepAlive, .txnModeWriteWithSharedBuffer: .beta
        default: .alpha
        }
    }

    package var isEnabledByDefault: Bool { stage == .beta && self != .allBeta }

    /// The group of this gate: `AllAlpha` or `AllBeta`. Setting the group also sets every gate in
    /// it that is not set explicitly.
    var group: FeatureGate { stage == .alpha ? .allAlpha : .allBeta }

    /// The flag that etcd 3.4 to 3.6 has for the same feature; `nil` if there is none.
    package var formerFlag: String? {
        switch self {
        case .compactHashCheck: "experimental-compact-hash-check-enabled"
        case .initialCorruptCheck: "experimental-initial-corrupt-check"
        case .leaseCheckpoint: "experimental-enable-lease-checkpoint"
        case .leaseCheckpointPersist: "experimental-enable-lease-checkpoint-persist"
        case .stopGRPCServiceOnDefrag: "experimental-stop-grpc-service-on-defrag"
        case .txnModeWriteWithSharedBuffer: "experimental-txn-mode-write-with-shared-buffer"
        case .allAlpha, .allBeta, .fastLeaseKeepAlive, .priorityRequest, .setMemberLocalAddr: nil
        }
    }

    /// One sentence for the manual.
    package var help: String {
        switch self {
        case .allAlpha: "Set all alpha gates that are not set explicitly."
        case .allBeta: "Set all beta gates that are not set explicitly."
        case .compactHashCheck: "Compare the members after each compaction."
        case .fastLeaseKeepAlive: "Handle keep-alives without waiting for entries to be applied."
        case .initialCorruptCheck: "Compare data with the other members before serving clients."
        case .leaseCheckpoint: "Keep the remaining time of leases when the leader changes."
        case .leaseCheckpointPersist:
            "Keep the remaining time of leases on disk; requires LeaseCheckpoint."
        case .priorityRequest: "Accept lease revocations while other writes are rejected."
        case .setMemberLocalAddr:
            "Connect to other members from the first non-loopback address in "
                + "--initial-advertise-peer-urls."
        case .stopGRPCServiceOnDefrag:
            "Report NOT_SERVING to gRPC health checks during a defragmentation."
        case .txnModeWriteWithSharedBuffer: "Let write transactions share the read buffer."
        }
    }

    /// Why the feature cannot be disabled in this program; `nil` if it can.
    package var reasonAlwaysOn: String? {
        switch self {
        case .fastLeaseKeepAlive: "keep-alives never wait"
        case .priorityRequest: "revocations always have priority"
        case .txnModeWriteWithSharedBuffer: "this program has only one implementation"
        default: nil
        }
    }
}

extension FeatureGate {
    /// Parses `NAME=true,NAME=false…`. As in etcd, the last value of a gate counts.
    static func values(_ text: String) throws(ValueError) -> [FeatureGate: Bool] {
        var values: [FeatureGate: Bool] = [:]
        for item in text.split(separator: ",") {
            let parts = item.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                .map(\.trimmingBlanks)
            let name = parts[0]
            guard parts.count == 2 else { throw ValueError("missing bool value for \(name)") }
            guard let isEnabled = try? GoSyntax.bool(parts[1]) else {
                throw ValueError(
                    "invalid value of \(name)=\(parts[1]), err: strconv.ParseBool: parsing "
                        + "\"\(parts[1])\": invalid syntax (use true or false)")
            }
            // etcd has this gate after 3.7. Our defragmentation has only one implementation.
            if name == "NonBlockingDefrag" { continue }
            guard let gate = FeatureGate(rawValue: name) else {
                let similar = closest(to: name, among: allCases.map(\.rawValue))
                throw ValueError(
                    "unrecognized feature gate: \(name)"
                        + (similar.map { " (did you mean \($0)?)" } ?? ""))
            }
            values[gate] = isEnabled
        }
        return values
    }

    /// Formats values as `values(_:)` parses them, sorted by name.
    static func text(_ values: [FeatureGate: Bool]) -> String {
        values.map { "\($0.key.rawValue)=\($0.value)" }.sorted().joined(separator: ",")
    }
}
