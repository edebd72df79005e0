//  Which releases of the Helm chart get a generated password.

import TestSupport
import Testing

@testable import EtcdHelmHook

@Suite(.oneAtATime)
struct RootPasswordTests {
    private static let target = MemberSet(
        name: "etcd", size: 1, template: PodSettings(authSecret: "generated"), created: "2")
    private static let kept = Claim(name: "data-etcd-0", created: "1")

    /// A change of a release that has these objects.
    private static func change(sets: [MemberSet] = [], pods: [Pod] = [], claims: [Claim] = [])
        -> ReleaseChange
    {
        ReleaseChange(target: target, sets: sets, pods: pods, claims: claims)
    }

    private static func pod(_ secret: String?, hasStarted: Bool = true) -> Pod {
        Pod(
            owner: "etcd", number: 0, isReady: hasStarted,
            settings: PodSettings(authSecret: secret), hasStarted: hasStarted)
    }

    @Test("gives a new cluster a password, whatever else is left in the namespace")
    func newCluster() throws {
        var ending = Self.pod(nil)
        ending.isTerminating = true
        var ephemeral = Self.change(claims: [Self.kept])
        ephemeral.target.template.isEphemeral = true
        for change in [
            Self.change(), Self.change(pods: [ending]), ephemeral,
            Self.change(claims: [Claim(name: "data-etcd-0", isFromChart: false)]),
            Self.change(claims: [Claim(name: "data-etcd-0", isTerminating: true)]),
        ] {
            #expect(try change.password(replacing: nil) == .generated)
            #expect(try change.password(replacing: .empty) == .generated)
            #expect(try change.password(replacing: .generated) == nil)
        }
    }

    @Test("gives an existing cluster no password", arguments: [nil, "own"])
    func existingCluster(secret: String?) throws {
        let old = MemberSet(name: "etcd", size: 1, template: PodSettings(authSecret: secret))
        for change in [
            Self.change(sets: [old]), Self.change(pods: [Self.pod(secret)]),
            Self.change(claims: [Self.kept]),
            Self.change(sets: [Self.target], pods: [Self.pod(secret)]),
        ] {
            #expect(try change.password(replacing: nil) == .empty)
            #expect(try change.password(replacing: .empty) == nil)
        }
    }

    @Test("decides by the age of the claims after an installation without hooks")
    func skippedHook() throws {
        var change = Self.change(
            sets: [Self.target], pods: [Self.pod("generated", hasStarted: false)],
            claims: [Claim(name: "data-etcd-0", created: "2")])
        #expect(try change.password(replacing: nil) == .generated)
        change.claims = [Self.kept]
        #expect(try change.password(replacing: nil) == .empty)
    }

    @Test("refuses to guess the password of a backup or of a deleted secret")
    func unknownPassword() throws {
        var restore = Self.change()
        restore.target.restore = "token"
        for change in [restore, Self.change(sets: [Self.target], pods: [Self.pod("generated")])] {
            #expect(throws: Objection.self) { try change.password(replacing: nil) }
            #expect(try change.password(replacing: .empty) == nil)
            #expect(try change.password(replacing: .generated) == nil)
        }
    }

    @Test("does not enable authentication with the password of an earlier release")
    func leftPassword() {
        let change = Self.change(pods: [Self.pod(nil)])
        #expect(throws: Objection.self) { try change.password(replacing: .generated) }
    }
}
