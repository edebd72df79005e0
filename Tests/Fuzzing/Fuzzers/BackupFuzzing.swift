//  Encrypted backups and archive segments, which anybody with access to the store can write.

import EtcdBackupPolicy
import EtcdConfig
import RuntimeCore

@testable import EtcdBackup

enum BackupFuzzing {
    /// The key to which the seeds are encrypted.
    private static let identities = succeeding {
        try AgeKey.identities(
            in: "AGE-SECRET-KEY-1SKSCG45ZX8FK4NCRVN3DTQGY0592PD65K0VRFNEYMRGXVRTMF9CQXMDF6R")
    }

    /// Decodes the input as a segment's file, or else as the content of that file before its
    /// compression, because gzip's checksum would reject nearly every mutation.
    static func archiveSegment(_ input: [UInt8]) -> Bool {
        _ = SegmentName(String(decoding: input, as: UTF8.self))
        let files = [input, Gzip.compressed(Bytes(input))]
        guard let segment = files.compactMap({ try? ArchiveSegment(decoding: $0) }).first else {
            return false
        }
        promise(
            (try? ArchiveSegment(decoding: segment.encoded())) == segment, "the encoding loses data"
        )
        let name = SegmentName(segment, checksum: 0, isEncrypted: false)
        promise(name.last - name.first == segment.entries.count - 1, "the entries have a gap")
        return true
    }

    /// Parses the header of an age file, and decrypts the file if the header is authentic.
    static func ageHeader(_ input: [UInt8]) -> Bool {
        guard let header = try? AgeHeader(parsing: input) else { return false }
        promise(input.starts(with: header.bytes), "a header has two encodings")
        guard let file = try? AgeFile(start: input, size: input.count, identities: identities),
            let plaintext = try? file.open(
                Array(input[file.ciphertextRange(of: 0..<file.plaintextBytes)]), at: 0)
        else { return false }
        promise(plaintext == Array("backup".utf8), "a changed file is accepted")
        return true
    }
}
