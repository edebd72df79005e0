//  The log record that a crash leaves: signal, thread, code addresses, version and build ID.

import CCrashReport

package enum CrashReport {
    /// Reports crashes on standard error from now on. Call it once, before other threads start.
    package static func install(version: String) { crash_report_install(version) }

    /// Writes the crash record to standard output, too.
    package static func addStandardOutput() { crash_report_add_standard_output() }

    /// Also appends the record to the file that has this path at the time of the crash. Not
    /// thread-safe.
    package static func addFile(_ path: String) { crash_report_add_file(path) }

    /// Creates an empty file at `path` if the process crashes with SIGBUS.
    package static func markBusError(at path: String) { crash_report_mark_bus_error(path) }

    /// Lets an overflow of the current thread's stack be reported, too. Call it on every thread
    /// that processes input; further calls do nothing.
    package static func prepareThread() { crash_report_prepare_thread() }
}
