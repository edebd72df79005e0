//  Advice for the place where the program runs.

import Glibc
import RuntimeCore
import RuntimePosix
import Testing

struct PlatformTests {
    @Test("is a container or a pod only in our image")
    func detection() {
        var environment = ["KUBERNETES_SERVICE_HOST": "10.0.0.1", "HOSTNAME": "shop-etcd-1"]
        #expect(Platform(environment: environment) == .host)
        environment[Platform.imageVariable] = "true"
        #expect(Platform(environment: environment) == .pod(name: "shop-etcd-1"))
        environment["KUBERNETES_SERVICE_HOST"] = nil
        #expect(Platform(environment: environment) == .container)
    }

    @Test(
        "adds the step that can be taken there",
        arguments: [
            (Platform.host, AdviceTopic.readOnlyFileSystem, "ReadWritePaths="),
            (.container, .readOnlyFileSystem, "mount a volume"),
            (.container, .permissionDenied, "--user"),
            (.container, .offlineTool, "--volumes-from"),
            (.pod(name: "shop-etcd-1"), .offlineTool, "configmap shop-etcd-hold"),
        ])
    func advice(platform: Platform, topic: AdviceTopic, expected: String) {
        #expect(platform.advice(for: topic)?.contains(expected) == true)
        #expect(platform.advice(for: nil) == nil)
    }

    @Test("takes the topic from the error number, and not from the text of an error")
    func topics() {
        #expect(AdviceTopic(errno: EROFS) == .readOnlyFileSystem)
        #expect(AdviceTopic(errno: EACCES) == .permissionDenied)
        #expect(AdviceTopic(errno: ENOENT) == nil)
        let error = FileError(
            kind: .other, operation: "open", path: "/Permission denied", reason: "Is a directory")
        #expect(AdviceTopic(of: error) == nil)
    }
}
