//  Encrypted backups, which anybody with access to the store can write.

import EtcdConfig

@testable import EtcdBackup

enum BackupFuzzing {
    /// The key to which the seeds are encrypted.
    private static let identities = succeeding {
        try AgeKey.identities(
            in: "AGE-SECRET-KEY-1SKSCG45ZX8FK4NCRVN3DTQGY0592PD65K0VRFNEYMRGXVRTMF9CQXMDF6R")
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
