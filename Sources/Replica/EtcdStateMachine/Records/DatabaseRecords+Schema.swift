//  The schema of the database, which follows the cluster version (Protocol/etcd-3.7.md 3.1). The
//  schemas of 3.5 to 3.7 differ only in the record of their version, which 3.5 does not have.

package import EtcdBackend
import Raft
package import RuntimeCore

/// The error for a database that cannot be used with, or changed to, the schema of a release. The
/// texts are etcd's.
package struct SchemaError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    static func unsupported(_ version: SemanticVersion) -> SchemaError {
        SchemaError(description: "version \"\(version)\" is not supported")
    }
}

extension DatabaseRecords {
    /// The releases whose schema this program can write.
    private static let schemas = [SemanticVersion.etcd35, .etcd36, .etcd37]

    /// Returns the release whose schema the database has; `nil` for a new database, and for one
    /// that only releases before 3.5 have written.
    package static func schemaVersion(in backend: Backend) -> SemanticVersion? {
        if let record = backend.get(meta, key: storageVersionKey),
            let version = SemanticVersion(String(decoding: record.array, as: UTF8.self))
        {
            return version
        }
        return appliedTerm(in: backend) > 0 ? .etcd35 : nil
    }

    /// Changes the schema to that of `target`, a version without a patch number.
    ///
    /// - Parameter required: the oldest release that can read this member's WAL.
    package static func migrate(
        _ backend: Backend, to target: SemanticVersion, logRequires required: SemanticVersion
    ) throws(SchemaError) {
        guard let current = schemaVersion(in: backend) else {
            throw SchemaError(
                description: "cannot detect storage schema version: missing term information")
        }
        let planError = "cannot create migration plan: "
        guard target.major == current.major else {
            throw SchemaError(
                description: planError + "changing major storage version is not supported")
        }
        guard schemas.contains(target) else {
            throw SchemaError(description: planError + "\(SchemaError.unsupported(target))")
        }
        guard target > current || target >= required else {
            throw SchemaError(
                description: "cannot downgrade storage, WAL contains newer entries, as the target "
                    + "version (\(target)) is lower than the version (\(required)) detected from "
                    + "WAL logs")
        }
        setSchema(target, in: backend)
    }

    /// Records the schema version without any check.
    package static func setSchema(_ version: SemanticVersion, in backend: Backend) {
        if version < .etcd36 {
            backend.delete(meta, key: storageVersionKey)
        } else {
            backend.put(meta, key: storageVersionKey, value: Bytes(version.description))
        }
    }

    /// Rejects a database with the schema of a newer release than `own`.
    package static func checkSchema(of backend: Backend, own: SemanticVersion) throws(SchemaError) {
        if let version = schemaVersion(in: backend), version > own { throw .unsupported(version) }
    }
}
