// Starts child processes, and supervises them. The code that runs after fork allocates no memory.

#define _GNU_SOURCE
#include "process.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/auxv.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

const char *process_executed_path(void) { return (const char *)getauxval(AT_EXECFN); }

// Descriptors from this number on count as inherited, because this process opens far fewer.
enum { descriptors_max = 1024 };

static bool is_inherited[descriptors_max];

// Set in child processes only.
static int own_channel;

// Finds the open descriptors with one system call. Those that it cannot examine count as open.
static void find_open_descriptors(bool is_open[descriptors_max]) {
    struct pollfd all[descriptors_max];
    for (int index = 0; index < descriptors_max; index++) all[index] = (struct pollfd){.fd = index};
    struct rlimit limit = {descriptors_max, descriptors_max};
    getrlimit(RLIMIT_NOFILE, &limit);
    while (poll(all, MIN(limit.rlim_cur, descriptors_max), 0) < 0 && errno == EINTR) continue;
    for (int index = 0; index < descriptors_max; index++) {
        is_open[index] = all[index].revents != POLLNVAL;
    }
}

void process_note_inherited_descriptors(void) { find_open_descriptors(is_inherited); }

// Closes the descriptors that this process has opened itself, so that the child does not inherit
// them. SwiftNIO opens its sockets without close-on-exec.
static void close_own_descriptors(void) {
    bool is_open[descriptors_max];
    find_open_descriptors(is_open);
    for (int descriptor = STDERR_FILENO + 1; descriptor < descriptors_max; descriptor++) {
        bool is_own = is_open[descriptor] && !is_inherited[descriptor];
        if (is_own && descriptor != own_channel) close(descriptor);
    }
}

static _Noreturn void report(int result) {
    send(own_channel, &result, sizeof result, MSG_NOSIGNAL);
    _exit(0);
}

// Resets the signal handlers for the child. As with Go, only the signals that `nohup` and job
// control ignore stay ignored.
static void reset_signals(void) {
    for (int number = 1; number < NSIG; number++) {
        bool may_stay = number == SIGHUP || number == SIGINT || number == SIGCONT ||
                        number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
        if (signal(number, SIG_DFL) == SIG_IGN && may_stay) signal(number, SIG_IGN);
    }
}

static _Noreturn void execute(const char *path, char *const *arguments, char *const *variables) {
    int input = open("/dev/null", O_RDONLY);
    if (input < 0 || dup2(input, STDIN_FILENO) < 0) report(-errno);
    if (input != STDIN_FILENO) close(input);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execve(path, arguments, variables);
    report(-errno);
}

static long now_milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Stores the latest deadline that has arrived. Returns false if the channel has ended.
static bool receive_deadlines(long *deadline) {
    for (int64_t received;; *deadline = received) {
        ssize_t count = recv(own_channel, &received, sizeof received, MSG_DONTWAIT);
        if (count != sizeof received) return count < 0 && errno == EAGAIN;
    }
}

// Makes the kernel send SIGKILL to `group` when the pipe `ends` is closed, which happens when the
// supervisor exits or is killed; a group of 0 cancels that.
static void kill_on_close(const int ends[2], pid_t group) {
    for (int end = 0; end < 2; end++) {
        fcntl(ends[end], F_SETOWN, -group);
        fcntl(ends[end], F_SETSIG, SIGKILL);
        fcntl(ends[end], F_SETFL, O_ASYNC);
    }
}

// The program starts in `group`, and may start a group of its own, as `setsid` and `timeout` do.
struct job { pid_t program, group, caller_group; int terminal; };

static void signal_job(struct job job, int number) {
    kill(-job.group, number);
    kill(-job.program, number);
    pid_t current = getpgid(job.program);
    if (current > 0 && current != job.group && current != job.program) kill(job.program, number);
}

static bool has_children_in(pid_t group) {
    return waitid(P_PGID, group, &(siginfo_t){0}, WEXITED | WNOHANG | WNOWAIT) == 0;
}

static bool has_terminal(struct job job) {
    return tcgetpgrp(job.terminal) == job.group || tcgetpgrp(job.terminal) == job.program;
}

// Handles a program that the signal `number` has stopped. Returns false if the program needs the
// terminal and cannot get it.
static bool handle_stop(struct job job, int number) {
    if (number == SIGTTIN || number == SIGTTOU) {
        bool is_foreground = tcgetpgrp(job.terminal) == job.caller_group || has_terminal(job);
        if (!is_foreground || tcsetpgrp(job.terminal, getpgid(job.program)) < 0) return false;
    }
    // This also undoes Ctrl-Z: the shell does not know this group, and could not continue it.
    if (has_terminal(job)) signal_job(job, SIGCONT);
    return true;
}

// The supervisor process: starts the program, and ends it as process.h describes. It runs with `all`
// signals blocked; they only wake it.
static _Noreturn void supervise(const char *path, char *const *arguments, char *const *variables,
                                int grace_milliseconds, const sigset_t *all) {
    int pipes[2][2], result = 0, reason = 0, status;
    if (pipe2(pipes[0], O_CLOEXEC) < 0 || pipe2(pipes[1], O_CLOEXEC) < 0) report(-errno);
    // The fork has inherited the name of the calling thread.
    prctl(PR_SET_NAME, program_invocation_short_name);
    // Orphans become children of this process, so that it can wait for the whole group.
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    struct job job = {.group = getpid(), .caller_group = getpgrp()};
    // The program must not lead its group, or setsid(1) would fork and exit at once.
    if (setpgid(0, 0) < 0 || (job.program = fork()) < 0) report(-errno);
    if (job.program == 0) {
        kill_on_close(pipes[0], job.group);
        kill_on_close(pipes[1], getpid());
        execute(path, arguments, variables);
    }
    // This process leaves that group for a new one, which needs the ID of another process.
    pid_t spare = vfork();
    if (spare == 0) _exit(0);
    if (spare < 0 || setpgid(spare, spare) < 0 || setpgid(0, spare) < 0) report(-errno);
    job.terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK);
    // Input on the channel, and its end, raise SIGIO.
    fcntl(own_channel, F_SETOWN, getpid());
    fcntl(own_channel, F_SETFL, O_ASYNC);
    bool is_running = true, is_ending = false, is_stuck = false;
    // The time for SIGTERM; once that is sent, the time for SIGKILL.
    long deadline = LONG_MAX;
    while (true) {
        // Before the wait: if this process was stopped, the program may have ended too late.
        bool is_cancelled = !is_ending && !receive_deadlines(&deadline);
        bool is_due = now_milliseconds() >= deadline;
        for (pid_t child; (child = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
            if (child != job.program) continue;
            is_running = WIFSTOPPED(status);
            is_stuck = is_running && !handle_stop(job, WSTOPSIG(status));
            result = status;
        }
        if (!is_ending && (is_due || is_stuck || is_cancelled)) {
            is_ending = true;
            reason = is_due ? ETIMEDOUT : is_stuck ? ENOTTY : is_running ? ECANCELED : 0;
            deadline = now_milliseconds() + grace_milliseconds;
            signal_job(job, SIGTERM);
            signal_job(job, SIGCONT);
        } else if (is_due) {
            signal_job(job, SIGKILL);
            deadline = LONG_MAX;
        }
        bool is_empty = !has_children_in(job.group) && !has_children_in(job.program);
        if (!is_running && (is_empty || !is_ending)) break;
        long rest = MAX(0, deadline - now_milliseconds());
        sigtimedwait(all, NULL, &(struct timespec){rest / 1000, rest % 1000 * 1000000});
    }
    // If the program has ended by itself, the processes that it has started keep running.
    for (int index = 0; index < 2 && !is_ending; index++) kill_on_close(pipes[index], 0);
    if (has_terminal(job) && tcsetpgrp(job.terminal, job.caller_group) == 0) {
        // Ctrl-C is also meant for a calling script. `kill` cannot name group 1 of a container.
        if (WTERMSIG(result) == SIGINT && setpgid(0, job.caller_group) == 0) kill(0, SIGINT);
    }
    // A cancelled program keeps its own failure, but may exit with 0 without having done its work.
    report(reason == 0 || (reason == ECANCELED && result != 0) ? result : -reason);
}

int process_start(const char *path, char *const *arguments, char *const *variables, int channel,
                  int grace_milliseconds) {
    // The handlers of this process must not run in the child.
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    pid_t child = fork();
    if (child == 0) {
        own_channel = channel;
        reset_signals();
        close_own_descriptors();
        if (grace_milliseconds < 0) execute(path, arguments, variables);
        supervise(path, arguments, variables, grace_milliseconds, &all);
    }
    int result = child < 0 ? -errno : child;
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return result;
}
