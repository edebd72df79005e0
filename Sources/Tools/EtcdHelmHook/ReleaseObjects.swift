//  What the hook reads from the objects of the Helm chart.

import JSON

/// The template of the members' pods, or what a pod was made from.
struct PodSettings: Sendable {
    /// Stands for the name of the pod in variables.
    static let nameReference = "$(ETCD_NAME)"

    /// Differs if the pod must restart to get the other settings.
    var checksum = ""
    /// Those with a value of their own, without expanded references.
    var variables: [String: String] = [:]
    /// The names of those that take their value from elsewhere.
    var indirectVariables: Set<String> = []
    var peerSecret: String?
    /// The mounts at, above and below the data directory, as `VOLUME/SUBPATH:PATH`.
    var dataMounts: [String] = []
    /// Whether the data ends with the pod.
    var isEphemeral = false

    /// Returns the value of a variable in this pod.
    func value(_ name: String, in pod: String) -> String {
        variables[name, default: ""].replacing(Self.nameReference, with: pod)
    }
}

/// The StatefulSet of the members.
struct MemberSet: Sendable {
    var name: String
    /// The number of members, also while none runs.
    var size: Int
    /// Identifies the restore that keeps the members from running, if there is one.
    var restore: String?
    /// A checksum of the claims' settings; `nil` for an older chart.
    var claims: String?
    /// The place of the chart in its parent; `nil` without a parent, and for an older chart.
    var subchart: String?
    var template = PodSettings()

    func pod(_ number: Int) -> String { "\(name)-\(number)" }

    /// Returns whether `other` is another cluster of the same parent chart.
    func isSibling(of other: MemberSet) -> Bool {
        name != other.name && other.subchart != nil && other.subchart != subchart
    }
}

struct Pod: Sendable {
    /// The name of its StatefulSet.
    var owner: String
    var number: Int
    /// A member is ready only if it has a quorum.
    var isReady: Bool
    var isTerminating = false
    /// Whether its member exits because it has been removed.
    var isRemoved = false
    var settings = PodSettings()

    var name: String { "\(owner)-\(number)" }
}

/// The claim of a member's volume.
struct Claim: Sendable {
    var name: String
    /// Whether its labels are those of another chart.
    var isForeign = false
}

// MARK: From JSON

extension PodSettings {
    /// - Parameter pod: a pod or a template.
    init(_ pod: JSONValue?) {
        checksum = pod?["metadata"]?["annotations"]?["etcd-swift/checksum"]?.text ?? ""
        let container = pod?["spec"]?["containers"]?.element(named: "etcd")
        for variable in container?["env"]?.elements ?? [] {
            guard let name = variable["name"]?.text else { continue }
            if variable["valueFrom"] == nil {
                variables[name] = variable["value"]?.text ?? ""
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
        isEphemeral = volumes?.element(named: "data")?["emptyDir"] != nil
    }
}

extension MemberSet {
    /// Returns the name of the Helm release; `nil` for another chart. Argo CD may overwrite the
    /// label of the object itself.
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
            claims: annotations?["etcd-swift/claims"]?.text,
            subchart: annotations?["etcd-swift/subchart"]?.text,
            template: PodSettings(object["spec"]?["template"]))
    }
}

extension Pod {
    private static let removedExitCode: UInt64 = 3

    /// Returns `nil` if this is no pod of one of the chart's StatefulSets.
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
            settings: PodSettings(object))
    }
}

extension Claim {
    init(_ object: JSONValue) {
        self.init(
            name: object["metadata"]?["name"]?.text ?? "",
            isForeign: object["metadata"]?["labels"]?.namesThisChart == false)
    }
}

extension JSONValue {
    /// Whether these labels name `etcd-swift` or `etcd-swift.NAME`; `nil` if they name no chart.
    fileprivate var namesThisChart: Bool? {
        self["app.kubernetes.io/name"]?.text.map { $0.prefix { $0 != "." } == "etcd-swift" }
    }

    /// Returns the element of an array that has this `name`.
    fileprivate func element(named name: String) -> JSONValue? {
        elements?.first { $0["name"]?.text == name }
    }
}
