//  Advice that depends on the platform on which the program runs.

import Glibc
import RuntimeCore
import TestSupport
import Testing

@testable import RuntimePosix

@Suite(.oneAtATime)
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
        "adds the next step that fits the platform",
        arguments: [
            (Platform.host, AdviceTopic.readOnlyFileSystem, "ReadWritePaths="),
            (.container, .readOnlyFileSystem, "mount a volume"),
            (.host, .readOnlyDisk, "journalctl -k"),
            (.container, .permissionDenied, "--user"),
            (.container, .offlineTool, "--volumes-from"),
            (.pod(name: "shop-etcd-1"), .offlineTool, "configmap shop-etcd-hold"),
        ])
    func advice(platform: Platform, topic: AdviceTopic, expected: String) {
        #expect(platform.advice(for: topic)?.contains(expected) == true)
        #expect(platform.advice(for: nil) == nil)
    }

    @Test(
        "distinguishes a read-only disk from the read-only mount of a sandbox",
        arguments: [
            ("/x/db", false), ("/x/old/db", true), ("/x/older", false), ("/x/new disk/a/b", true),
            ("/x/hidden", false), ("/x/old/memory/db", false),
        ])
    func readOnlyDisk(path: String, expected: Bool) {
        let table = MountTable(
            text: #"""
                1 0 8:1 / / ro shared:1 - ext4 /dev/sda1 rw,errors=remount-ro
                2 1 8:2 / /x/old rw - ext4 /dev/sda2 ro,errors=remount-ro
                3 1 8:3 / /x/new\040disk rw - ext4 /dev/sda3 rw,errors=remount-ro,emergency_ro
                4 1 8:4 / /x/hidden ro - xfs /dev/sda4 ro
                5 4 8:5 / /x/hidden ro - xfs /dev/sda5 rw
                6 2 0:9 / /x/old/memory ro - tmpfs tmpfs ro
                """#)
        #expect(table.hasReadOnlyDisk(at: path) == expected)
    }

    @Test("takes the topic from the error number, and not from the text of an error")
    func topics() {
        #expect(AdviceTopic(errno: EROFS, path: "/proc/x") == .readOnlyFileSystem)
        #expect(AdviceTopic(errno: EACCES, path: "/") == .permissionDenied)
        #expect(AdviceTopic(errno: ENOENT, path: "/") == nil)
        let error = FileError(
            kind: .other, operation: "open", path: "/Permission denied", reason: "Is a directory")
        #expect(AdviceTopic(of: error) == nil)
    }
}
