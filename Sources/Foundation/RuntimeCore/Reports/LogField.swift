//  Metadata keys with a special meaning for the log handler.

package enum LogField {
    /// The component that logs, printed before the message (`logger` in etcd's lines).
    package static let logger = "logger"
}
