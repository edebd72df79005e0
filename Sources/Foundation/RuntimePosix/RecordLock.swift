//  The open file description locks of fcntl(2), which Linux has had since 3.15.

import Glibc

/// Locks of whole files. A lock ends when the last duplicate of its descriptor is closed.
enum RecordLock {
    /// `F_OFD_GETLK` and `F_OFD_SETLK`, which Swift's Glibc lacks.
    private static let getCommand: CInt = 36
    private static let setCommand: CInt = 37

    /// Takes a lock without waiting. Returns false and sets `errno` if that fails.
    static func take(on descriptor: CInt, isShared: Bool) -> Bool {
        var request = flock()
        request.l_type = Int16(isShared ? F_RDLCK : F_WRLCK)
        return fcntl(descriptor, setCommand, &request) == 0
    }

    /// Returns whether the file has a lock that was not taken through this descriptor.
    static func hasOther(on descriptor: CInt) -> Bool {
        var request = flock()
        request.l_type = Int16(F_WRLCK)
        return fcntl(descriptor, getCommand, &request) == 0 && request.l_type != F_UNLCK
    }
}
