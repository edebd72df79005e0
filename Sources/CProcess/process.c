// Starts child processes, and supervises them. The code that runs after fork allocates no memory.

#define _GNU_SOURCE
#include "process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    // Higher descriptors count as inherited: this process opens far fewer.
    descriptors_max = 4096,
    // Further descendants receive their signal out of order.
    descendants_max = 4096,
    // Between rounds of SIGKILL, each of which misses the processes that start during it.
    kill_interval_milliseconds = 50,
};

const char *process_executed_path(void) { return (const char *)getauxval(AT_EXECFN); }

// Calls `visit` for each entry of a directory whose name is a number.
static bool visit_numbers(const char *path, void (*visit)(int), bool are_descriptors) {
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) return false;
    _Alignas(struct dirent64) char buffer[4096];
    long count;
    while ((count = syscall(SYS_getdents64, directory, buffer, sizeof buffer)) > 0) {
        for (long offset = 0; offset < count;) {
            const struct dirent64 *entry = (const struct dirent64 *)(buffer + offset);
            offset += entry->d_reclen;
            if (entry->d_name[0] < '0' || entry->d_name[0] > '9') continue;
            int number = atoi(entry->d_name);
            if (!are_descriptors || number != directory) visit(number);
        }
    }
    close(directory);
    return true;
}

// MARK: Descriptors

static bool is_inherited[descriptors_max];

static void visit_descriptors(void (*visit)(int)) {
    if (visit_numbers("/proc/self/fd", visit, true)) return;
    for (int descriptor = 0; descriptor < descriptors_max; descriptor++) visit(descriptor);
}

static void note_descriptor(int descriptor) {
    if (descriptor < descriptors_max) is_inherited[descriptor] = fcntl(descriptor, F_GETFD) == 0;
}

void process_note_inherited_descriptors(void) { visit_descriptors(note_descriptor); }

// Set in child processes only.
static int own_channel;

static void close_unless_channel(int descriptor) {
    if (descriptor != own_channel) close(descriptor);
}

static void close_unless_inherited(int descriptor) {
    if (descriptor > STDERR_FILENO && descriptor < descriptors_max && !is_inherited[descriptor]) {
        close_unless_channel(descriptor);
    }
}

static _Noreturn void report(int result) {
    send(own_channel, &result, sizeof result, MSG_NOSIGNAL);
    _exit(0);
}

// MARK: The program

// As with Go, only the signals that `nohup` and job control ignore stay ignored.
static void reset_signals(void) {
    for (int number = 1; number < NSIG; number++) {
        bool may_stay = number == SIGHUP || number == SIGINT || number == SIGCONT ||
                        number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
        struct sigaction action;
        if (sigaction(number, NULL, &action) < 0) continue;
        if (!may_stay || action.sa_handler != SIG_IGN) signal(number, SIG_DFL);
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

// MARK: The supervisor

// Returns 0 if the process has ended.
static pid_t parent_of(pid_t process) {
    char path[32] = "/proc/", digits[16], text[256];
    char *first = digits + sizeof digits - 1;
    for (*first = 0; process > 0; process /= 10) *--first = '0' + process % 10;
    int file = open(strcat(strcat(path, first), "/stat"), O_RDONLY);
    if (file < 0) return 0;
    ssize_t count = read(file, text, sizeof text - 1);
    close(file);
    text[count > 0 ? count : 0] = 0;
    // "pid (name) state parent …"; the name may contain any character.
    const char *name_end = strrchr(text, ')');
    return name_end != NULL && strlen(name_end) > 4 ? atoi(name_end + 4) : 0;
}

static struct {
    pid_t process;
    int depth;
} descendants[descendants_max];
static int descendant_count, current_signal;

static void send_signal(pid_t process) {
    kill(process, current_signal);
    // A stopped process handles signals only after it continues.
    if (current_signal == SIGTERM) kill(process, SIGCONT);
}

static void note_if_descendant(int process) {
    pid_t supervisor = getpid();
    // If an ancestor ends during the first attempt, the process has another one in the second.
    for (int attempt = 0; attempt < 2; attempt++) {
        int depth = 0;
        pid_t ancestor = parent_of(process);
        for (; ancestor > 1 && ancestor != supervisor; depth++) ancestor = parent_of(ancestor);
        if (ancestor != supervisor) continue;
        if (descendant_count == descendants_max) {
            send_signal(process);
        } else {
            descendants[descendant_count].process = process;
            descendants[descendant_count++].depth = depth;
        }
        return;
    }
}

// Signals parents before their children: otherwise a shell would start its next command.
//
// `program` is 0 if it has been reaped. Only it is signalled if /proc is missing or belongs to
// another PID namespace.
static void signal_descendants(int number, pid_t program) {
    current_signal = number;
    descendant_count = 0;
    char self[16] = {0};
    if (readlink("/proc/self", self, sizeof self - 1) > 0 && atoi(self) == getpid()) {
        visit_numbers("/proc", note_if_descendant, false);
    }
    if (descendant_count == 0 && program > 0) send_signal(program);
    for (int depth = 0, left = descendant_count; left > 0; depth++) {
        for (int place = 0; place < descendant_count; place++) {
            if (descendants[place].depth != depth) continue;
            send_signal(descendants[place].process);
            left--;
        }
    }
}

static long now_milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Stores the latest deadline that has arrived. Returns false if the channel has ended.
static bool receive_deadlines(long *deadline) {
    while (true) {
        int64_t received;
        ssize_t count = recv(own_channel, &received, sizeof received, MSG_DONTWAIT);
        if (count != sizeof received) return count < 0 && errno == EAGAIN;
        *deadline = received;
    }
}

// Whether all descendants of this process stem from a supervisor.
static bool adopts_orphans;

void process_kill_orphans(void) {
    while (adopts_orphans) {
        while (waitpid(-1, NULL, WNOHANG | __WALL) > 0) {}
        signal_descendants(SIGKILL, 0);
        if (descendant_count == 0) return;
        poll(NULL, 0, kill_interval_milliseconds);
    }
}

// Runs with all signals blocked.
static _Noreturn void supervise(const char *path, char *const *arguments, char *const *variables,
                                int grace_milliseconds) {
    // Orphans become children of this process, so that they remain its descendants.
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    // With another name, this process survives `killall -9 etcdctl`.
    prctl(PR_SET_NAME, "lock-guard");
    pid_t supervisor = getpid(), program = fork();
    if (program < 0) report(-errno);
    if (program == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != supervisor) _exit(1);
        execute(path, arguments, variables);
    }
    // The program keeps the process group and the terminal; signals for them do not arrive here.
    setsid();
    visit_descriptors(close_unless_channel);
    sigset_t child_signal;
    sigemptyset(&child_signal);
    sigaddset(&child_signal, SIGCHLD);
    struct pollfd events[] = {{.fd = signalfd(-1, &child_signal, SFD_NONBLOCK), .events = POLLIN},
                              {.fd = own_channel, .events = POLLIN}};
    if (events[0].fd < 0) report(-errno);
    bool is_ending = false, is_overdue = false, is_interrupted = false;
    long kill_time = 0, deadline = LONG_MAX;
    int result = 0;
    receive_deadlines(&deadline);
    while (true) {
        long rest = (is_ending ? kill_time : deadline) - now_milliseconds();
        poll(events, is_ending ? 1 : 2, rest < 0 ? 0 : rest > INT_MAX ? INT_MAX : (int)rest);
        struct signalfd_siginfo received;
        while (read(events[0].fd, &received, sizeof received) > 0) {}
        // Before the wait: if this process was stopped, the program may have ended too late.
        bool is_cancelled = !is_ending && !receive_deadlines(&deadline);
        if (!is_ending) is_overdue = now_milliseconds() >= deadline;
        int status;
        pid_t ended;
        while ((ended = waitpid(-1, &status, WNOHANG | __WALL)) > 0) {
            if (ended != program) continue;
            result = status;
            program = 0;
        }
        // A program that handles SIGTERM may exit with 0 although it has not done its work.
        if (is_interrupted && program == 0 && result == 0) result = -ECANCELED;
        if (ended < 0) report(is_overdue ? -ETIMEDOUT : result);
        if (!is_ending && (is_cancelled || is_overdue)) {
            is_ending = true;
            is_interrupted = program != 0;
            signal_descendants(SIGTERM, program);
            kill_time = now_milliseconds() + grace_milliseconds;
        } else if (!is_ending) {
            if (program == 0) report(result);
        } else if (now_milliseconds() >= kill_time) {
            signal_descendants(SIGKILL, program);
            kill_time = now_milliseconds() + kill_interval_milliseconds;
        }
    }
}

int process_start(const char *path, char *const *arguments, char *const *variables, int channel,
                  int grace_milliseconds) {
    // After `helper & exec etcdctl`, there are children that are none of our business.
    siginfo_t other;
    adopts_orphans = grace_milliseconds >= 0 &&
                     waitid(P_ALL, 0, &other, WEXITED | WNOHANG | WNOWAIT) < 0 &&
                     prctl(PR_SET_CHILD_SUBREAPER, 1) == 0;
    // The handlers of this process must not run in the child.
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    pid_t child = fork();
    if (child == 0) {
        own_channel = channel;
        reset_signals();
        visit_descriptors(close_unless_inherited);
        if (grace_milliseconds < 0) execute(path, arguments, variables);
        supervise(path, arguments, variables, grace_milliseconds);
    }
    int result = child < 0 ? -errno : child;
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return result;
}
