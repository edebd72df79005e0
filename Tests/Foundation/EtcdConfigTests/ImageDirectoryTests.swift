//  The choice of the data directory in the container image.

import EtcdConfig
import TestSupport
import Testing

private struct FakeContainer: ContainerFiles {
    var workingDirectory = "/"
    var volumes: [String] = []
    /// What identifies the data at each path.
    var data: [String: String] = [:]
    var isRoot = true

    func member(in directory: String) -> String? { data[directory] }
    func isOnVolume(_ path: String) -> Bool { volumes.contains { "\(path)/".hasPrefix("\($0)/") } }
    func isWritable(_ path: String) -> Bool { isRoot || path.hasPrefix("/var/lib/etcd") }

    func outcome(_ arguments: [String] = [], _ environment: [String: String] = [:]) -> ConfigOutcome
    {
        load(
            arguments, environment, files: ["/conf.yml": "name: n\ndata-dir: /data\n"],
            host: ConfigHost(container: self))
    }

    func directory(_ arguments: [String] = [], _ environment: [String: String] = [:]) -> String? {
        started(outcome(arguments, environment))?.dataDirectory
    }
}

@Suite(.oneAtATime)
struct ImageDirectoryTests {
    @Test(
        "chooses the directory that has data, and otherwise the one on a volume",
        arguments: [
            ("/default.etcd", "/default.etcd"), ("/var/lib/etcd", "/var/lib/etcd/default.etcd"),
            ("/opt/bitnami/etcd", "/opt/bitnami/etcd/default.etcd"),
            ("/bitnami", "/bitnami/etcd/data"),
            ("/bitnami/etcd", "/bitnami/etcd/data"), ("/bitnami/etcd/data", "/bitnami/etcd/data"),
        ])
    func place(volume: String, directory: String) {
        #expect(FakeContainer(volumes: [volume]).directory() == directory)
        let all = ["/default.etcd", "/var/lib/etcd", "/opt/bitnami/etcd", "/bitnami"]
        #expect(FakeContainer(volumes: all, data: [directory: "a"]).directory() == directory)
    }

    @Test("resolves a relative WAL directory beside a relative data directory")
    func relativePaths() {
        let container = FakeContainer(data: ["/var/lib/etcd/data": "a"])
        let config = started(container.outcome(["--data-dir=data", "--wal-dir=log"]))
        #expect(
            config?.dataDirectory == "/var/lib/etcd/data"
                && config?.walDirectory == "/var/lib/etcd/log")
    }

    @Test("keeps a working directory that the user has chosen")
    func workingDirectory() {
        let container = FakeContainer(workingDirectory: "/work", data: ["/default.etcd": "a"])
        #expect(container.directory() == "/work/default.etcd")
    }

    @Test("prefers Bitnami's data to a setting that its image ignores, but not to the flag")
    func bitnami() {
        var container = FakeContainer(volumes: ["/data", "/bitnami"])
        #expect(container.directory([], ["ETCD_DATA_DIR": "/data"]) == "/data")
        container.data = ["/bitnami/etcd/data": "a"]
        #expect(container.directory([], ["ETCD_DATA_DIR": "/data"]) == "/bitnami/etcd/data")
        #expect(container.directory(["--config-file=/conf.yml"]) == "/bitnami/etcd/data")
        #expect(container.directory(["--data-dir=/data"]) == "/data")
    }

    @Test("exits and names the directories if several have data, unless they are the same one")
    func severalPlaces() {
        var container = FakeContainer(data: ["/default.etcd": "a", "/bitnami/etcd/data": "b"])
        guard case .failure(let message, 1) = container.outcome() else {
            Issue.record("the member starts")
            return
        }
        #expect(message.contains("/default.etcd, /bitnami/etcd/data"))
        container.data["/bitnami/etcd/data"] = "a"
        #expect(container.directory() == "/default.etcd")
    }

    @Test("moves only a relative directory to where a non-root user can write")
    func withoutRoot() {
        let container = FakeContainer(isRoot: false)
        #expect(container.directory() == "/var/lib/etcd/default.etcd")
        #expect(container.directory([], ["ETCD_DATA_DIR": "/data"]) == "/data")
    }

    @Test("warns about each directory that is not on a volume")
    func warning() {
        func warned(_ volumes: String...) -> [String] {
            let outcome = FakeContainer(volumes: volumes).outcome([
                "--data-dir=/data", "--wal-dir=/log",
            ])
            guard case .run(_, let notices) = outcome else { return ["no start"] }
            return notices.filter { $0.message.contains("not on a volume") }
                .flatMap { $0.fields.filter { $0.key == "path" }.map(\.value) }
        }
        #expect(warned() == ["/data", "/log"])
        #expect(warned("/data") == ["/log"])
        #expect(warned("/data", "/log") == [])
    }
}
