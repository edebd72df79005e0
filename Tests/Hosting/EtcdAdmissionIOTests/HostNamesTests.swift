//  Host names that do not resolve at startup.

import TestSupport
import Testing

@testable import EtcdAdmissionIO

@Suite("Host names", .oneAtATime)
struct HostNamesTests {
    private let urls = ["http://m0:2380", "http://10.0.0.1:2380", "http://m1:2380"]

    @Test("names without an address are resolved again")
    func late() async {
        var calls: [String] = []
        let isSame = await HostNames.comparison(
            of: urls, logger: .silent, pause: .zero
        ) { host in
            calls.append(host)
            if host == "m1" { return ["10.0.0.2"] }
            return calls.count < 5 ? [] : ["10.0.0.1"]
        }
        #expect(calls == ["m0", "m1", "m0", "m0", "m0"])
        #expect(isSame(urls[0], urls[1]))
        #expect(!isSame(urls[2], urls[1]))
    }

    @Test("resolving ends after a number of attempts")
    func never() async {
        var calls = 0
        let isSame = await HostNames.comparison(
            of: urls, logger: .silent, pause: .zero
        ) { _ in
            calls += 1
            return []
        }
        #expect(calls == 60)
        #expect(!isSame(urls[0], urls[1]))
    }
}
