//  Progress reports for long steps of the startup.

import EtcdProcessSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmissionIO

@Suite(.oneAtATime) struct StartProgressTests {
    @Test("a long step logs its progress every ten seconds, until it ends")
    func steps() {
        let loop = EmbeddedEventLoop()
        let log = RecordedLog()
        let progress = StartProgress(
            loop: loop, systemd: ServiceManager(), logger: log.logger)
        // Other tests of this process may read files as well, which adds to the progress.
        progress.during("reading", of: 1 << 50) {
            loop.advanceTime(by: .seconds(9))
            #expect(log.fields(of: "reading").isEmpty)
            loop.advanceTime(by: .seconds(11))
        }
        loop.advanceTime(by: .seconds(60))
        #expect(log.fields(of: "reading") == [["progress": "0%"], ["progress": "0%"]])
    }
}
