//  A log file with rotation (--enable-log-rotation).

import CZlib
import EtcdConfig
import Glibc
import Logging
import NIOPosix
import RuntimeCore
import RuntimePosix

/// A log file that is rotated by size. As in etcd, old files stay in the same directory, with names
/// such as `NAME-2026-01-02T03-04-05.678.EXT`.
final class RotatingLog: LogDestination {
    private struct State {
        var descriptor: Int32
        var bytes: UInt64
    }

    private static let compressedSuffix = ".gz"

    private let path: String
    private let rotation: ServerConfig.LogRotation
    private let clock: any Clock
    private let state: Locked<State>

    init(path: String, rotation: ServerConfig.LogRotation, clock: any Clock) throws(FileError) {
        self.path = path
        self.rotation = rotation
        self.clock = clock
        let descriptor = try FileDescriptors.openForAppending(path)
        var info = stat()
        let bytes = fstat(descriptor, &info) == 0 ? UInt64(max(0, info.st_size)) : 0
        state = Locked(State(descriptor: descriptor, bytes: bytes))
    }

    var isRegularFile: Bool {
        state.withLock { DescriptorLog(descriptor: $0.descriptor).isRegularFile }
    }

    func write(_ line: [UInt8], level: Logger.Level) {
        state.withLock { state in
            if state.bytes > 0, state.bytes + UInt64(line.count) > rotation.maxBytes {
                rotate(&state)
            }
            state.bytes += UInt64(FileDescriptors.write(line, to: state.descriptor))
        }
    }

    /// Renames the file and opens a new one. If that fails, the old one stays in use.
    private func rotate(_ state: inout State) {
        let now = clock.now().wall
        let backup = backupName(at: now)
        guard rename(path, backup) == 0 else { return }
        guard let descriptor = try? FileDescriptors.openForAppending(path) else {
            _ = rename(backup, path)
            return
        }
        close(state.descriptor)
        state = State(descriptor: descriptor, bytes: 0)
        removeOld(now: now)
        if rotation.compresses {
            NIOThreadPool.singleton.submit { _ in RotatingLog.compress(backup) }
        }
    }

    // MARK: Old files

    private var directory: String { parentPath(of: path) }

    /// The file name up to its last dot, and the rest.
    private var nameParts: (stem: String, ending: String) {
        let name = path.split(separator: "/").last.map(String.init) ?? path
        guard let dot = name.lastIndex(of: "."), dot != name.startIndex else { return (name, "") }
        return (String(name[..<dot]), String(name[dot...]))
    }

    private func backupName(at time: WallTime) -> String {
        let (stem, ending) = nameParts
        return "\(directory)/\(stem)-\(timeText(time))\(ending)"
    }

    private func timeText(_ time: WallTime) -> String {
        let date = rotation.usesLocalTime ? CivilDate(local: time) : CivilDate(time)
        return String(date.text(decimals: 3).prefix(23)).replacing(":", with: "-")
    }

    /// The names of old files, oldest first; their timestamps sort as strings.
    private func backups() -> [String] {
        let (stem, ending) = nameParts
        return ((try? PosixFileSystem().list(directory)) ?? []).filter { name in
            let bare =
                name.hasSuffix(RotatingLog.compressedSuffix)
                ? String(name.dropLast(RotatingLog.compressedSuffix.count)) : name
            let time = bare.dropFirst(stem.count + 1).dropLast(ending.count)
            return bare.hasPrefix(stem + "-") && bare.hasSuffix(ending) && time.count == 23
                && time.allSatisfy { $0.isNumber || "-T.".contains($0) }
        }
    }

    private func removeOld(now: WallTime) {
        var names = backups()
        if rotation.maxBackups > 0, names.count > rotation.maxBackups {
            for name in names.prefix(names.count - rotation.maxBackups) {
                unlink("\(directory)/\(name)")
            }
            names.removeFirst(names.count - rotation.maxBackups)
        }
        guard rotation.maxAgeDays > 0 else { return }
        // Limited to a century, because more days would overflow.
        let age = Int64(min(rotation.maxAgeDays, 36_500)) * 86_400 * 1_000_000_000
        let (stem, ending) = nameParts
        let oldest = timeText(WallTime(unixNanoseconds: now.unixNanoseconds - age))
        for name in names where name < "\(stem)-\(oldest)\(ending)" {
            unlink("\(directory)/\(name)")
        }
    }

    /// Replaces an old file by a compressed one; keeps it if that fails.
    private static func compress(_ file: String) {
        let packed = file + compressedSuffix
        let source = Glibc.open(file, O_RDONLY | O_CLOEXEC)
        let target = gzdopen(
            Glibc.open(packed, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600), "wb")
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        var count = 0
        repeat {
            count = read(source, &buffer, buffer.count)
        } while count > 0 && Int(gzwrite(target, buffer, UInt32(count))) == count
        close(source)
        let isComplete = gzclose(target) == Z_OK && count == 0
        unlink(isComplete ? file : packed)
    }
}
