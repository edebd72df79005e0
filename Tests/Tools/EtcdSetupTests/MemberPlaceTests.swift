//  The names, addresses and paths that `setup` takes from its command line.

import EtcdConfig
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdSetup

@Suite("Names and addresses of setup", .oneAtATime)
struct MemberPlaceTests {
    @Test(
        "each kind of address gives its URL",
        arguments: [
            ("a=10.0.0.1", "https://10.0.0.1:2380", "10.0.0.1"),
            ("a=FD00:0::1", "https://[fd00::1]:2380", "[fd00::1]"),
            ("a=[fd00::1],lb", "https://[fd00::1]:2380", "[fd00::1]"),
            ("a.b=Etcd-1.Example.com.", "https://etcd-1.example.com:2380", "0.0.0.0"),
        ])
    func addresses(text: String, url: String, listenHost: String) throws {
        let place = try MemberPlace(text)
        #expect(place.peerURL == url)
        #expect(place.listenHost == listenHost)
    }

    @Test(
        "mistakes are refused",
        arguments: [
            "a", "=1.1.1.1", "a=", "../a=h", ".a=h", "-a=h", "a~2=h", "a b=h", "ä=h", "a=h,",
            "a=h:2379",
            "a=https://h", "a=10.0.0.256", "a=10.0.0", "a=0.0.0.0", "a=::", "a=fe80::1",
            "a=fd00::1%eth0",
            "a=224.0.0.1", "a=*.example.com", "a=h..x", "a=h\nETCD_X=1", "a=$(id)", "a=[h]",
            "a=h,b=i",
            "a=10.0.0.1/24", "a=10.0.0.1\0x", String(repeating: "a", count: 49) + "=h",
        ])
    func mistakes(text: String) { #expect(throws: ToolError.self) { try MemberPlace(text) } }

    @Test("two spellings of one address are the same")
    func duplicates() {
        for texts in [["a=fd00::1", "b=[FD00:0::1]"], ["a=H.", "b=h"], ["a=h", "a=i"]] {
            #expect(throws: ToolError.self) {
                try MemberPlace.checkDistinct(texts.map(MemberPlace.init))
            }
        }
    }

    @Test("whatever is accepted stays one name and one host in the settings")
    func randomText() throws {
        var random = RandomSource(seed: 131)
        let parts = ["a", "B", "1", "fd00", "10.0.0.1", "h.x", ".", ":", "::", "-", "_"]
        let hostile = [
            ",", "=", "/", " ", "\"", "'", "$", "\\", "\n", "[", "]", "%", "@", "\u{301}",
        ]
        func text() -> String {
            (0...Int.random(in: 0...2, using: &random)).map { _ in
                (Int.random(in: 0..<5, using: &random) == 0 ? hostile : parts).randomElement(
                    using: &random)!
            }.joined()
        }
        var accepted = 0
        for _ in 0..<2_000 {
            guard let place = try? MemberPlace("\(text())=\(text())") else { continue }
            accepted += 1
            #expect(
                place.isValid && place.name.shellWord == place.name && !place.name.contains("/"))
            #expect(try ConfigURL(place.peerURL).host == place.address)
            let settings = MemberConfiguration(own: place, members: [place], token: "t")
            let values = Dictionary(
                uniqueKeysWithValues: settings.assignments(in: .packaged).map { ($0.key, $0.value) }
            )
            #expect(try MemberConfiguration(values).own.peerURL == place.peerURL)
        }
        #expect(accepted > 100)
    }

    @Test("a path does not include its siblings, and writing includes reading")
    func permissions() throws {
        #expect(
            try TeamTask.permissions(read: ["/a/", "/c/"], write: ["/a"]) == [
                Permission(permType: .readwrite, key: Bytes("/a")),
                Permission(permType: .readwrite, key: Bytes("/a/"), rangeEnd: Bytes("/a0")),
                Permission(permType: .read, key: Bytes("/c/"), rangeEnd: Bytes("/c0")),
            ])
        for (read, write) in [("/a/frozen/", "/a"), ("/a/b", "/a/"), ("/a", "/")] {
            #expect(throws: ToolError.self) {
                try TeamTask.permissions(read: [read], write: [write])
            }
        }
        #expect(try TeamTask.permissions(read: ["/", "/ab"], write: ["/a"]).count == 5)
        for path in ["", "/a/*", "/a/,/b/", "--read", "/a\n"] {
            #expect(throws: ToolError.self) { try TeamTask.permissions(read: [path], write: []) }
        }
    }

    @Test("a user name is never given twice")
    func users() {
        var record = SetupRecord(token: "t")
        var random = RandomSource(seed: 7)
        for _ in 0..<200 {
            let base = ["pay", "pay2", "p", "etcd-member~2", "etcd-member~a"].randomElement(
                using: &random)!
            let user = record.newUser(base)
            #expect(!record.retiredUsers.contains(user))
            record.retire(user)
        }
    }
}
