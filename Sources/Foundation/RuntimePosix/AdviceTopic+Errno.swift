//  Derives the topic of advice from the error number of a system call.

import Glibc
package import RuntimeCore

extension AdviceTopic {
    /// Returns the topic for a value of `errno`, or `nil` if there is no advice for it.
    package init?(errno code: Int32) {
        switch code {
        case EROFS: self = .readOnlyFileSystem
        case EACCES: self = .permissionDenied
        default: return nil
        }
    }
}
