//  What one member learns about another, for the console and the rules of `diagnose`.

package import EtcdMembership
package import EtcdProto

package struct MemberCondition: Sendable {
    package let member: Member
    /// The member's status; `nil` if it did not respond, or waits at startup.
    package let status: StatusResponse?
    package let wait: MemberWait?

    package init(member: Member, status: StatusResponse?, wait: MemberWait?) {
        self.member = member
        self.status = status
        self.wait = wait
    }
}
