//  Errors of the modules that read and write a member's files.

import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
package import EtcdToolSupport
import EtcdWAL
import RuntimeCore

extension ToolError {
    package init(any error: any Error) {
        self =
            (error as? FileError).map { ToolError($0) } ?? error as? ToolError
            ?? ToolError("\(error)")
    }

    init(_ error: BackendError) {
        switch error {
        case .file(let error): self.init(error)
        case .corrupt(let reason): self.init("invalid database: \(reason)")
        case .defragmentationRunning, .defragmentationAbandoned: self.init(error.description)
        }
    }

    init(_ error: WALError) {
        self.init(
            error.kind == .locked
                ? "\(error.description): \(Self.stopAdvice)"
                : error.description)
    }

    init(_ error: MVCCError) {
        switch error {
        case .corrupt(let reason): self.init("invalid database: \(reason)")
        case .compacted: self.init("mvcc: required revision has been compacted")
        case .futureRevision: self.init("mvcc: required revision is a future revision")
        default: self.init("\(error)")
        }
    }
}
