//  The settings in the first log message.

import EtcdConfig
import Logging
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdLogging
@testable import EtcdMemberCommand

private final class FirstLine: LogDestination {
    let text = Locked("")

    func write(_ line: [UInt8], level: Logger.Level) {
        text.withLock { if $0.isEmpty { $0 = String(decoding: line, as: UTF8.self) } }
    }
}

@Suite("First log message", .oneAtATime)
struct StartLogTests {
    @Test("has etcd's names for the settings, and numbers and lists in JSON")
    func settings() throws {
        let outcome = ConfigLoader.load(
            arguments: [
                "--name=a", "--snapshot-catchup-entries=1000", "--feature-gates=AllBeta=false",
                "--initial-advertise-peer-urls=http://127.0.0.1:2380", "--pre-vote=false",
            ], environment: [:], readFile: { _ in [] })
        guard case .run(let config, _) = outcome else {
            Issue.record("\(outcome)")
            return
        }
        let first = FirstLine()
        let sink = LogSink([first], level: .info)
        StartLog.starting(
            config, isInitialized: false,
            logger: Logger(label: "") { _ in
                EtcdLogHandler(sink: sink, isJSON: true, clock: ManualClock())
            })
        let line = first.text.withLock { $0 }
        for field in [
            #""msg":"starting an etcd server""#, #""snapshot-catchup-entries":1000"#,
            #""v2-deprecation":"write-only""#, #""pre-vote":false"#, #""feature-gates":"""#,
            #""initial-advertise-peer-urls":["http://127.0.0.1:2380"]"#,
            #""election-timeout":"1s""#, #""quota-backend-bytes":2147483648"#,
            #""auto-compaction-retention":"0s""#,
        ] {
            #expect(line.contains(field), "\(line)")
        }
    }
}
