// Starts child processes. Written in C because only async-signal-safe functions may run between
// fork and exec, and Swift cannot guarantee that.
#ifndef CPROCESS_PROCESS_H
#define CPROCESS_PROCESS_H

// The path that was passed to execve to start this program, or NULL.
const char *process_executed_path(void);

// Records the open descriptors, which child processes inherit; they inherit no others. Call it
// before this process opens any itself, and before `process_start`.
void process_note_inherited_descriptors(void);

// Starts the program at `path`, with /dev/null as its standard input.
//
// `channel` is one end of a pair of stream sockets with close-on-exec. The other end receives an
// int: the negative errno if the program cannot be started; otherwise, with a supervisor, its wait
// status.
//
// Unless `grace_milliseconds` is negative, the program is the child of a supervisor process, which
// ends with it. If the other end of `channel` is shut down or closed before, the supervisor sends
// SIGTERM to all its descendants, SIGKILL after the grace period, and ends when none is left. It
// does the same, and reports ETIMEDOUT, when the last deadline that it has received on `channel` has
// passed: an int64_t, in milliseconds of CLOCK_MONOTONIC. A program that exits with 0 after SIGTERM
// is reported as ECANCELED.
//
// Returns the process to wait for, or the negative errno.
int process_start(const char *path, char *const *arguments, char *const *variables, int channel,
                  int grace_milliseconds);

// Kills all descendants of this process, and returns when none is left. Call it if a supervisor was
// killed: its descendants have become those of this process. Does nothing if this process had other
// children when it started the supervisor.
void process_kill_orphans(void);
#endif
