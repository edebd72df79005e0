//  Reloads values that are created from files when one of the files changes.

import NIOCore
import RuntimePosix

/// The latest value that was successfully created from some files.
struct ReloadableFiles<Value: Sendable>: Sendable {
    /// Delay before retrying after an error, whose cause may be other than the files' content.
    private static var retryPause: TimeAmount { .seconds(1) }

    let paths: [String]
    private(set) var value: Value
    private var stamps: [FileStamp?]
    private var retryAt: NIODeadline?
    private let substitute: (@Sendable (TLSError) -> Value)?

    /// Whether the last attempt to create the value has failed.
    var isFailing: Bool { retryAt != nil }

    /// - Parameter substitute: provides the value to use when `make` fails in `refresh`.
    init(
        _ paths: [String], substitute: (@Sendable (TLSError) -> Value)? = nil,
        make: () throws(TLSError) -> Value
    ) throws(TLSError) {
        self.substitute = substitute
        self.paths = paths
        stamps = paths.map { FileStamp($0) }
        value = try make()
    }

    mutating func amend(_ body: (inout Value) -> Void) { body(&value) }

    /// Recreates the value if the files have changed since the last call. After an error the
    /// previous value stays in use, unless there is a substitute.
    ///
    /// - Parameter isForced: whether to recreate the value even if the files are unchanged.
    /// - Returns: the event to report, if any. An error is returned only once, until the files
    ///   change again.
    mutating func refresh(
        isForced: Bool = false, make: () throws(TLSError) -> Value
    ) -> TLSNotice? {
        var hasChanged = isForced
        for (position, path) in paths.enumerated() {
            let seen = FileStamp(path)
            guard seen != stamps[position] else { continue }
            stamps[position] = seen
            hasChanged = true
        }
        if !hasChanged {
            guard let retryAt, retryAt <= .now() else { return nil }
        }
        do throws(TLSError) {
            value = try make()
            retryAt = nil
            return .reloaded(paths)
        } catch {
            if let substitute { value = substitute(error) }
            retryAt = .now() + Self.retryPause
            return hasChanged ? .failed(error, paths) : nil
        }
    }
}

/// The result of reloading changed TLS files.
package enum TLSNotice: Sendable {
    case reloaded([String])
    /// The files cannot be used. Their previous content stays in use, unless the file is a
    /// revocation list.
    case failed(TLSError, [String])
}
