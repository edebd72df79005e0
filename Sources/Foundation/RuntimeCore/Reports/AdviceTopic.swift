//  The kinds of problems whose solution depends on where the program runs.

/// Something that an operator must do differently on a host, in a container and in a pod.
/// `Platform.advice(for:)` returns the text for each topic.
package enum AdviceTopic: Sendable, Hashable {
    /// A path is mounted read-only for this process (`EROFS`), as by a sandbox.
    case readOnlyFileSystem
    /// The file system on a disk is read-only for all processes (`EROFS`), as after a disk error.
    case readOnlyDisk
    /// The user of the process may not access a path (`EACCES`).
    case permissionDenied
    /// The next step is `check` or `recover`, which work only on the files of a stopped member.
    case offlineTool

    /// Returns the topic of an error, or `nil` if it has none.
    package init?(of error: any Error) {
        guard let topic = (error as? any AdvisableError)?.adviceTopic else { return nil }
        self = topic
    }
}

/// An error that may have an `AdviceTopic`. An error that wraps another one passes its topic on.
package protocol AdvisableError: Error {
    var adviceTopic: AdviceTopic? { get }
}
