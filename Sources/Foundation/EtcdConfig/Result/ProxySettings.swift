//  The settings of the v2 proxy.

package struct ProxySettings: Sendable, Hashable {
    package enum Mode: String, Sendable, CaseIterable {
        case off, readonly, on
    }

    package let mode: Mode
    package let failureWaitMilliseconds: UInt64
    package let refreshMilliseconds: UInt64
    // The timeout for connecting to a member. For this and the next two timeouts, 0 means no limit.
    package let dialMilliseconds: UInt64
    package let writeMilliseconds: UInt64
    package let readMilliseconds: UInt64
}

extension Settings {
    var proxy: ProxySettings {
        ProxySettings(
            mode: ProxySettings.Mode(rawValue: text("proxy")) ?? .off,
            failureWaitMilliseconds: unsigned("proxy-failure-wait"),
            refreshMilliseconds: unsigned("proxy-refresh-interval"),
            dialMilliseconds: unsigned("proxy-dial-timeout"),
            writeMilliseconds: unsigned("proxy-write-timeout"),
            readMilliseconds: unsigned("proxy-read-timeout"))
    }
}
