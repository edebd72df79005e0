//  Formats log lines as etcd does, as JSON and for the console (Protocol/operations.md 2).

package import EtcdConfig
import Glibc
import JSON
package import Logging
package import RuntimeCore
import RuntimePosix

/// The swift-log backend that formats log messages as etcd does. It masks the user and password of
/// every URL.
struct EtcdLogHandler: LogHandler {
    var metadata: Logger.Metadata = [:]
    private let sink: LogSink
    private let isJSON: Bool
    private let clock: any Clock
    private let sampler = LogSampler()

    init(sink: LogSink, isJSON: Bool, clock: any Clock) {
        self.sink = sink
        self.isJSON = isJSON
        self.clock = clock
    }

    var logLevel: Logger.Level {
        get { sink.level }
        set { sink.level = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let now = clock.now()
        let text = Secrets.hidden(in: "\(event.message)")
        guard sampler.admits(event.level, text, at: now.monotonic) else { return }
        var fields = metadata
        if let added = event.metadata { fields.merge(added) { _, new in new } }
        let name = fields.removeValue(forKey: LogField.logger).map { "\($0)" } ?? ""
        let caller = EtcdLogHandler.caller(event.file, event.line)
        let time = TimestampText.microseconds(now.wall)
        var line: [UInt8] = []
        if isJSON {
            line += Array("{\"level\":\"\(levelText(event.level))\",\"ts\":\"\(time)\"".utf8)
            if !name.isEmpty { line += Array(",\"logger\":\"\(name)\"".utf8) }
            line += Array(",\"caller\":\"\(caller)\",\"msg\":".utf8)
            EtcdLogHandler.write(text: text, into: &line)
            if !fields.isEmpty { line.append(UInt8(ascii: ",")) }
            EtcdLogHandler.write(fields, into: &line)
            line.append(UInt8(ascii: "}"))
        } else {
            let source = name.isEmpty ? "" : "\(name)\t"
            line += Array("\(time)\t\(levelText(event.level))\t\(source)\(caller)\t".utf8)
            // Replace line breaks, so that each event is one line.
            line += text.utf8.map { $0 < 0x20 ? UInt8(ascii: " ") : $0 }
            if !fields.isEmpty {
                line += Array("\t{".utf8)
                EtcdLogHandler.write(fields, into: &line)
                line.append(UInt8(ascii: "}"))
            }
        }
        line.append(UInt8(ascii: "\n"))
        sink.write(line, level: event.level)
    }

    /// Writes the fields as members of a JSON object, sorted by name.
    private static func write(_ fields: Logger.Metadata, into line: inout [UInt8]) {
        for (position, field) in fields.sorted(by: { $0.key < $1.key }).enumerated() {
            if position > 0 { line.append(UInt8(ascii: ",")) }
            JSONValue.writeString(Bytes(field.key), into: &line)
            line.append(UInt8(ascii: ":"))
            write(field.value, into: &line)
        }
    }

    private static func write(_ value: Logger.Metadata.Value, into line: inout [UInt8]) {
        switch value {
        case .array(let items):
            line.append(UInt8(ascii: "["))
            for (position, item) in items.enumerated() {
                if position > 0 { line.append(UInt8(ascii: ",")) }
                write(item, into: &line)
            }
            line.append(UInt8(ascii: "]"))
        case .stringConvertible(let value) where value is any BinaryInteger || value is Bool:
            line += Array("\(value)".utf8)
        default: write(text: Secrets.hidden(in: "\(value)"), into: &line)
        }
    }

    /// Writes a JSON string. As in etcd's log, `&`, `<` and `>` are not escaped, so that an
    /// operator can copy a command.
    private static func write(text: String, into line: inout [UInt8]) {
        var rest = text.utf8[...]
        line.append(UInt8(ascii: "\""))
        while let plain = rest.firstIndex(where: "&<>".utf8.contains) {
            line.appendEscaped(Bytes(Array(rest[..<plain])))
            line.append(rest[plain])
            rest = rest[plain...].dropFirst()
        }
        line.appendEscaped(Bytes(Array(rest)))
        line.append(UInt8(ascii: "\""))
    }

    private func levelText(_ level: Logger.Level) -> String {
        switch level {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }

    /// Returns `Module/File.swift:line`, the format of etcd's caller field.
    private static func caller(_ file: String, _ line: UInt) -> String {
        let parts = file.split(separator: "/").suffix(2)
        return "\(parts.joined(separator: "/")):\(line)"
    }
}

extension Logger {
    /// Creates a logger with etcd's JSON format, or with its console format if `isJSON` is false.
    package init(_ sink: LogSink, isJSON: Bool, clock: any Clock) {
        self.init(label: "") { _ in EtcdLogHandler(sink: sink, isJSON: isJSON, clock: clock) }
    }

    /// Returns a logger that writes JSON to standard error, for commands that have no log settings.
    package static func forCommands(level: Logger.Level = .info) -> Logger {
        let destination = QueuedLog(DescriptorLog(descriptor: STDERR_FILENO))
        return Logger(LogSink([destination], level: level), isJSON: true, clock: SystemClock())
    }

    /// Logs a notice that was produced while the configuration was read.
    package func log(_ notice: ConfigNotice) {
        var metadata: Logger.Metadata = ["setting": "\(notice.setting)"]
        for field in notice.fields { metadata[field.key] = "\(field.value)" }
        let level: Level = notice.level == .info ? .info : .warning
        log(level: level, "\(notice.message)", metadata: metadata)
    }
}
