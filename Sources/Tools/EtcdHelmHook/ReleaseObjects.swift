//  The parts of the Helm chart's StatefulSets, pods and volume claims that the hook needs, and how
//  it reads them from the JSON of the Kubernetes API.

import JSON

/// The settings of a member's pod, read from the pod itself or from the pod template of a
/// StatefulSet.
struct PodSettings: Sendable {
    /// The placeholder in environment variables that Kubernetes replaces with the pod's name.
    static let nameReference = "$(ETCD_NAME)"

    /// A checksum of the pod template. A pod restarts if the new template has another checksum.
    var checksum = ""
    /// The environment variables that have a literal value. References to each other are expanded,
    /// but not those to a variable with `valueFrom`, such as `$(ETCD_NAME)`.
    var variables: [String: String] = [:]
    /// The names of the environment variables that use `valueFrom`, whose values the hook cannot
    /// see.
    var indirectVariables: Set<String> = []
    /// The name of the secret with the peer certificate; `nil` if the peers do not use TLS.
    var peerSecret: String?
    /// The name of the secret with the password of root; `nil` if the pod mounts none.
    var authSecret: String?
    /// The mounts at, above and below the data directory, as `VOLUME/SUBPATH:PATH`.
    var dataMounts: [String] = []
    /// Whether the data volume is an `emptyDir`, which is deleted together with the pod.
    var isEphemeral = false

    /// Returns the value that an environment variable has in the pod named `pod`, or an empty
    /// string if the variable has no literal value.
    func value(_ name: String, in pod: String) -> String {
        variables[name, default: ""].replacing(Self.nameReference, with: pod)
    }
}

/// The StatefulSet that runs the members of one cluster.
struct MemberSet: Sendable {
    var name: String
    /// The number of members. It keeps its value during a restore, when the StatefulSet has no
    /// replicas.
    var size: Int
    /// The token of the restore that is in progress, during which no member runs; otherwise `nil`.
    var restore: String?
    /// A checksum of the settings of the volume claims.
    var claims = ""
    /// The path of this chart within its parent chart, such as `/charts/meta`. It is `nil` if there
    /// is no parent chart.
    var subchart: String?
    var template = PodSettings()
    /// The time of its creation, as a text that sorts by time.
    var created = ""
    /// Whether its spec has changed since its creation.
    var wasUpdated = false

    func pod(_ number: Int) -> String { "\(name)-\(number)" }

    /// Returns whether `other` is another cluster of the same parent chart.
    func isSibling(of other: MemberSet) -> Bool {
        name != other.name && other.subchart != nil && other.subchart != subchart
    }
}

/// The pod of one member.
struct Pod: Sendable {
    /// The name of its StatefulSet.
    var owner: String
    var number: Int
    /// Whether the pod is ready and not terminating. A member is ready only if it has a quorum.
    var isReady: Bool
    var isTerminating = false
    /// Whether the pod's member has exited because it was removed from the cluster.
    var isRemoved = false
    var settings = PodSettings()
    /// Whether the member's container runs, or has run.
    var hasStarted = false

    var name: String { "\(owner)-\(number)" }
}

/// The PersistentVolumeClaim of a member's data volume.
struct Claim: Sendable {
    var name: String
    /// Whether the claim's labels name another Helm chart, such as Bitnami's.
    var isForeign = false
    /// Whether the claim's labels name any chart, as they do unless an operator has prepared it.
    var isFromChart = true
    var isTerminating = false
    /// The time of its creation, as a text that sorts by time.
    var created = ""
}

// MARK: From JSON

extension PodSettings {
    /// Reads the settings from the JSON of a pod or of a pod template.
    init(_ pod: JSONValue?) {
        checksum = pod?["metadata"]?["annotations"]?["etcd-swift/checksum"]?.text ?? ""
        let container = pod?["spec"]?["containers"]?.element(named: "etcd")
        for variable in container?["env"]?.elements ?? [] {
            guard let name = variable["name"]?.text else { continue }
            if variable["valueFrom"] == nil {
                variables[name] = expanded(variable["value"]?.text ?? "")
            } else {
                indirectVariables.insert(name)
            }
        }
        let data = variables["ETCD_DATA_DIR", default: ""] + "/"
        for mount in container?["volumeMounts"]?.elements ?? [] {
            func field(_ name: String) -> String { mount[name]?.text ?? "" }
            let path = field("mountPath") + (field("mountPath").hasSuffix("/") ? "" : "/")
            guard data.hasPrefix(path) || path.hasPrefix(data) else { continue }
            dataMounts.append("\(field("name"))/\(field("subPath")):\(path)")
        }
        let volumes = pod?["spec"]?["volumes"]
        peerSecret = volumes?.element(named: "peer")?["secret"]?["secretName"]?.text
        authSecret = volumes?.element(named: "auth")?["secret"]?["secretName"]?.text
        isEphemeral = volumes?.element(named: "data")?["emptyDir"] != nil
    }

    /// Replaces `$$` and the references to earlier variables, as Kubernetes does.
    private func expanded(_ text: String) -> String {
        text.replacing(#/\$\$|\$\(([^)]*)\)/#) { match in
            match.1.map { variables[String($0)] ?? String(match.0) } ?? "$"
        }
    }
}

extension MemberSet {
    /// Returns the name of the Helm release that a StatefulSet belongs to, or `nil` if another
    /// chart made it. The name comes from the selector, because Argo CD may overwrite the object's
    /// labels.
    static func release(of object: JSONValue) -> String? {
        let labels = object["spec"]?["selector"]?["matchLabels"]
        return labels?.namesThisChart == true ? labels?["app.kubernetes.io/instance"]?.text : nil
    }

    init(_ object: JSONValue) {
        let annotations = object["metadata"]?["annotations"]
        let members = annotations?["etcd-swift/members"]?.text.flatMap { Int($0) } ?? 0
        self.init(
            name: object["metadata"]?["name"]?.text ?? "",
            size: max(members, Int(clamping: object["spec"]?["replicas"]?.unsigned ?? 0)),
            restore: annotations?["etcd-swift/restore"]?.text,
            claims: annotations?["etcd-swift/claims"]?.text ?? "",
            subchart: annotations?["etcd-swift/subchart"]?.text,
            template: PodSettings(object["spec"]?["template"]),
            created: object["metadata"]?["creationTimestamp"]?.text ?? "",
            wasUpdated: object["metadata"]?["generation"]?.unsigned ?? 0 > 1)
    }
}

extension Pod {
    private static let removedExitCode: UInt64 = 3

    /// Reads a pod from its JSON. Returns `nil` unless it belongs to a StatefulSet of this chart.
    init?(_ object: JSONValue) {
        guard object["metadata"]?["labels"]?.namesThisChart == true,
            let name = object["metadata"]?["name"]?.text, let dash = name.lastIndex(of: "-"),
            let number = Int(name[dash...].dropFirst())
        else { return nil }
        let isTerminating = object["metadata"]?["deletionTimestamp"]?.text != nil
        let isReady = object["status"]?["conditions"]?.elements?.contains {
            $0["type"]?.text == "Ready" && $0["status"]?.text == "True"
        }
        let status = object["status"]?["containerStatuses"]?.element(named: "etcd")
        let end = status?["state"]?["terminated"] ?? status?["lastState"]?["terminated"]
        self.init(
            owner: String(name[..<dash]), number: number,
            isReady: isReady == true && !isTerminating,
            isTerminating: isTerminating,
            isRemoved: isReady != true && end?["exitCode"]?.unsigned == Self.removedExitCode,
            settings: PodSettings(object),
            hasStarted: isReady == true || end != nil || status?["state"]?["running"] != nil)
    }
}

extension Claim {
    init(_ object: JSONValue) {
        let metadata = object["metadata"]
        let isOurs = metadata?["labels"]?.namesThisChart
        self.init(
            name: metadata?["name"]?.text ?? "", isForeign: isOurs == false,
            isFromChart: isOurs != nil,
            isTerminating: metadata?["deletionTimestamp"]?.text != nil,
            created: metadata?["creationTimestamp"]?.text ?? "")
    }
}

extension JSONValue {
    /// Whether the label `app.kubernetes.io/name` in this set of labels is `etcd-swift` or
    /// `etcd-swift.NAME`; `nil` if that label is missing.
    fileprivate var namesThisChart: Bool? {
        self["app.kubernetes.io/name"]?.text.map { $0.prefix { $0 != "." } == "etcd-swift" }
    }

    /// Returns the element of an array that has this `name`.
    fileprivate func element(named name: String) -> JSONValue? {
        elements?.first { $0["name"]?.text == name }
    }
}
