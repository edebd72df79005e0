//  The destinations of the log, and its minimum level.

package import EtcdConfig
import Glibc
import Logging
package import RuntimeCore
import RuntimePosix
import Synchronization

/// The destinations of log lines. Each line is one write, so that lines of several threads do not
/// mix.
package final class LogSink: Sendable {
    private let destinations: [any LogDestination]
    /// Lines below this level are dropped. Can be changed at run time.
    private let levelValue: Atomic<Int>

    /// The log level for each name that etcd's two loggers, zap and capnslog, accept.
    private static let levels: [String: Logger.Level] = [
        "TRACE": .trace, "T": .trace, "DEBUG": .debug, "D": .debug, "INFO": .info, "I": .info,
        "NOTICE": .notice, "N": .notice, "WARNING": .warning, "WARN": .warning, "W": .warning,
        "ERROR": .error, "E": .error, "CRITICAL": .critical, "C": .critical, "PANIC": .critical,
        "FATAL": .critical,
    ]

    init(_ destinations: [any LogDestination], level: Logger.Level) {
        self.destinations = destinations
        levelValue = Atomic(LogSink.rank(level))
    }

    /// Opens the outputs of the configuration, each with a queue in front of it.
    package convenience init(_ config: ServerConfig, clock: any Clock) throws(FileError) {
        var destinations: [any LogDestination] = []
        for output in config.logOutputs {
            switch output {
            case .standardError: destinations.append(DescriptorLog(descriptor: STDERR_FILENO))
            case .journal:
                let journal = JournalLog()
                destinations.append(
                    journal.exists ? journal : DescriptorLog(descriptor: STDERR_FILENO))
            case .standardOutput: destinations.append(DescriptorLog(descriptor: STDOUT_FILENO))
            case .file(let path):
                if let rotation = config.logRotation {
                    destinations.append(
                        try RotatingLog(path: path, rotation: rotation, clock: clock))
                } else {
                    destinations.append(
                        DescriptorLog(descriptor: try FileDescriptors.openForAppending(path)))
                }
            }
        }
        self.init(
            destinations.map { QueuedLog($0, isJSON: config.logFormat == .json) },
            level: Logger.Level(config.logLevel))
    }

    var level: Logger.Level {
        get { Logger.Level.allCases[levelValue.load(ordering: .sequentiallyConsistent)] }
        set { levelValue.store(LogSink.rank(newValue), ordering: .sequentiallyConsistent) }
    }

    /// Whether debug messages are logged.
    package var isDebugging: Bool {
        levelValue.load(ordering: .sequentiallyConsistent) <= LogSink.debugRank
    }

    /// Sets the level by its name, in upper or lower case. Returns false if the name is unknown.
    package func setLevel(_ word: String) -> Bool {
        guard let level = LogSink.levels[word.uppercased()] else { return false }
        self.level = level
        return true
    }

    func write(_ line: [UInt8], level: Logger.Level) {
        for destination in destinations { destination.write(line, level: level) }
    }

    private static let debugRank = rank(.debug)

    private static func rank(_ level: Logger.Level) -> Int {
        Logger.Level.allCases.firstIndex(of: level)!
    }
}

extension Logger.Level {
    init(_ level: ServerConfig.LogLevel) {
        self =
            switch level {
            case .debug: .debug
            case .info: .info
            case .warn: .warning
            case .error: .error
            case .panic, .fatal: .critical
            }
    }
}
