//  How the hook reads the variables of a pod.

import JSON
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHelmHook

@Suite("Settings of a pod", .oneAtATime)
struct PodSettingsTests {
    @Test("references are expanded from earlier variables, as by Kubernetes")
    func references() throws {
        let pod = """
            {"spec": {"containers": [{"name": "etcd", "env": [
              {"name": "ETCD_NAME", "valueFrom": {}}, {"name": "BASE", "value": "/data"},
              {"name": "ETCD_DATA_DIR", "value": "$(BASE)/$(ETCD_NAME)/$$(BASE)/$(LATER)"},
              {"name": "LATER", "value": "x"}],
              "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]}}
            """
        let settings = PodSettings(try JSONValue.parse(Bytes(pod)))
        #expect(settings.value("ETCD_DATA_DIR", in: "a-0") == "/data/a-0/$(BASE)/$(LATER)")
        #expect(settings.dataMounts == ["data/:/data/"])
    }
}
