//  etcd's warning about simple tokens, at the times at which it concerns the operator.

package import EtcdAuth
package import Logging

extension AuthStore {
    /// Logs a warning if users log in, and get simple tokens. Called at the start, and when auth is
    /// enabled.
    package func warnAboutSimpleTokens(_ logger: Logger) {
        guard isEnabled, case .simple = tokens else { return }
        logger.warning("simple token is not cryptographically signed")
    }
}
