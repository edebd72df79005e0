//  Starts threads of the C library.

import CLinux
import Glibc

package enum PosixThread {
    private final class Body {
        let name: String
        let run: @Sendable () -> Void

        init(name: String, run: @escaping @Sendable () -> Void) {
            self.name = name
            self.run = run
        }
    }

    /// Runs `run` on a new thread that nobody waits for.
    ///
    /// - Parameter name: shown by `ps -L` and `perf`; cut to 15 bytes.
    /// - Returns: false if the host allows no further thread.
    package static func detach(name: String, _ run: @escaping @Sendable () -> Void) -> Bool {
        guard let thread = start(name: name, run) else { return false }
        pthread_detach(thread)
        return true
    }

    /// Runs `run` on a new thread, and returns that thread, which the caller must join; `nil` if
    /// the host allows no further thread.
    static func start(name: String, _ run: @escaping @Sendable () -> Void) -> pthread_t? {
        let body = Unmanaged.passRetained(Body(name: name, run: run))
        var thread = pthread_t()
        let code = pthread_create(
            &thread, nil,
            { argument in
                let body = Unmanaged<Body>.fromOpaque(argument!).takeRetainedValue()
                pthread_setname_np(pthread_self(), String(body.name.prefix(15)))
                CrashReport.prepareThread()
                body.run()
                return nil
            }, body.toOpaque())
        if code == 0 { return thread }
        body.release()
        return nil
    }
}
