//  Applies the permissions of v3 roles to the paths of the v2 API.

import EtcdAuth
import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import RuntimeCore

/// What one v3 user may do with the v2 keys.
///
/// A file needs the permission for its path. A directory needs the permission for everything below
/// it, so the prefix `/a/` permits the directory `/a`, but not a file `/a`.
struct V2PathRights {
    let auth: AuthStore
    let user: AuthInfo
    let keys: V2State

    /// Checks a request before it is executed. What a read returns is checked afterwards, because
    /// only then is it certain whether its path is a file.
    func rejection(of request: V2Request) -> AuthError? {
        let path = request.path
        guard request.isWrite else {
            if !request.recursive, file(path, .read) == nil { return nil }
            return directory(path, .read)
        }
        if request.method == .post { return directory(path, .write) }
        // As in a v3 transaction, a comparison tells about the value.
        if request.comparesPrevious, let error = file(path, .read) { return error }
        let asFile = file(path, .write)
        let meansDirectory = request.isDirectory || request.recursive && request.method == .delete
        guard meansDirectory || request.mayUpdateDirectory else { return asFile }
        let asDirectory = directory(path, .write)
        if asFile == asDirectory { return asFile }
        // The apply role checks nothing, so the node may change its kind before the write. That
        // takes another user who writes to the same path at the same moment.
        if keys.isDirectory(path) { return asDirectory }
        if keys.peek(path) != nil { return asFile ?? (meansDirectory ? asDirectory : nil) }
        return meansDirectory ? asDirectory : nil
    }

    /// Checks that the user may see the values or the list in a result or an event.
    func rejection(of event: V2Event) -> AuthError? {
        if event.node.value != nil || event.previous?.value != nil {
            return file(event.node.key, .read)
        }
        return event.action == .get ? directory(event.node.key, .read) : nil
    }

    private func file(_ path: Bytes, _ access: KeyAccess) -> AuthError? {
        auth.rejection(user, access, Self.key(of: path), .empty)
    }

    private func directory(_ path: Bytes, _ access: KeyAccess) -> AuthError? {
        let key = Self.key(of: path).array
        let slash = UInt8(ascii: "/")
        return auth.rejection(user, access, Bytes(key + [slash]), Bytes(key + [slash + 1]))
    }

    /// Returns a clean path of the store without the `/1` at its start. It is empty for the root.
    private static func key(of path: Bytes) -> Bytes { path.dropFirst(2) }
}
