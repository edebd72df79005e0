//  The setting `log-rotation-config-json`.

import TestSupport
import Testing

@testable import EtcdConfig

@Suite("Log rotation", .oneAtATime)
struct LogRotationTests {
    private func rotation(_ json: String) -> ServerConfig.LogRotation? {
        let outcome = load([
            "--enable-log-rotation", "--log-outputs", "/log", "--log-rotation-config-json", json,
        ])
        guard case .run(let config, _) = outcome else { return nil }
        return config.logRotation
    }

    @Test("missing fields have their defaults, as does a size of 0 megabytes")
    func defaults() {
        #expect(rotation("{}")?.maxBytes == 100 << 20)
        #expect(rotation(#"{"maxsize": 0}"#)?.maxBytes == 100 << 20)
        let all = rotation(
            #"{"maxsize": 5, "maxage": 7, "maxbackups": 3, "localtime": true, "compress": true}"#)
        #expect(all?.maxBytes == 5 << 20)
        #expect(all?.maxAgeDays == 7 && all?.maxBackups == 3)
        #expect(all?.usesLocalTime == true && all?.compresses == true)
    }

    @Test(
        "other JSON values are rejected",
        arguments: [
            "", "x", "[]", "{", #"{"maxsize": "a"}"#, #"{"compress": 1}"#,
        ])
    func rejected(json: String) {
        #expect(rotation(json) == nil)
    }

    @Test("rotation is disabled by default")
    func off() {
        #expect(started(load([]))?.logRotation == nil)
    }
}
