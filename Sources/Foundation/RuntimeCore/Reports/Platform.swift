//  Where the program runs, so that messages can give advice that works there.

/// The environment of the process. It decides which commands an operator can use, for example to
/// make a directory writable.
package enum Platform: Sendable, Hashable {
    /// Anywhere but in our image. Advice assumes the packaged systemd unit.
    case host
    /// Our image under Docker or podman.
    case container
    /// Our image under Kubernetes. Advice assumes the Helm chart.
    case pod(name: String)

    /// The environment variable that our container image sets.
    package static let imageVariable = "ETCD_SWIFT_IMAGE"

    package init(environment: [String: String]) {
        if environment[Self.imageVariable, default: ""].isEmpty {
            self = .host
        } else if environment["KUBERNETES_SERVICE_HOST"] == nil {
            self = .container
        } else {
            self = .pod(name: environment["HOSTNAME"] ?? "POD")
        }
    }

    /// Returns what an operator must do about `topic` on this platform. Returns `nil` if `topic` is
    /// `nil`, or if there is nothing to add to the message.
    package func advice(for topic: AdviceTopic?) -> String? {
        switch topic {
        case .readOnlyFileSystem: readOnlyAdvice
        case .readOnlyDisk:
            "the whole file system is read-only, as after a disk error: read the kernel's log "
                + "with journalctl -k\(self == .host ? "" : " on the host"); see "
                + "troubleshooting.md#a-disk-is-read-only"
        case .permissionDenied: permissionAdvice
        case .offlineTool: toolAdvice
        case nil: nil
        }
    }

    /// How to run a tool on the files of a stopped member; `nil` on a host, where that is obvious.
    package var toolAdvice: String? {
        switch self {
        case .host: return nil
        case .container:
            return "to run a tool on a member's files, stop its container and use docker run "
                + "--volumes-from; see containers.md#run-a-tool-on-the-data"
        case .pod(let name):
            let hold = "\(name[..<(name.lastIndex(of: "-") ?? name.endIndex)])-hold"
            return "to run a tool on a member's files, hold its pod with the configmap \(hold); "
                + "see troubleshooting.md#run-a-tool-in-a-container-or-a-pod"
        }
    }

    /// How a member that was removed from its cluster joins it again.
    package var rejoinAdvice: String {
        if case .pod(let name) = self {
            return "to add this member to the cluster again, run kubectl delete pod \(name)"
        }
        return "to add this member to the cluster again, run etcd-swift recover --from peers on "
            + "its data directory" + (toolAdvice.map { "; \($0)" } ?? "")
    }

    private var readOnlyAdvice: String {
        switch self {
        case .host:
            "under systemd, add the directory to ReadWritePaths= of the unit; see "
                + "troubleshooting.md#a-directory-is-read-only"
        case .container, .pod: "mount a volume with write access at this path"
        }
    }

    private var permissionAdvice: String {
        switch self {
        case .host:
            "give the member's user access to this path; see "
                + "troubleshooting.md#permission-denied-at-startup"
        case .container: "run the container as the owner of these files (--user)"
        case .pod: "set runAsUser or fsGroup of the pod to the owner of these files"
        }
    }
}
