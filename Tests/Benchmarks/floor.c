// The least that a gRPC server has to do: responds to every request with the same bytes, with one read
// and one write for each connection that is ready. Its CPU time is that of the kernel.
// Usage: floor LISTENING_DESCRIPTOR [LOG [FOLLOWERS [thread]]]
// With LOG, the requests of each iteration are written to that file and synced before the responses,
// and sent to FOLLOWERS threads that do the same. With "thread", each log has a thread of its own, as
// in a server whose connections must not wait for the disk.
// Only for Tests/LoadGenerator: a read must end with a frame, which small requests on loopback do.

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

enum { DATA = 0, HEADERS = 1, SETTINGS = 4, WINDOW_UPDATE = 8, END_STREAM = 1, END_HEADERS = 4 };
enum { READY_MAX = 128, READ_BYTES = 4096, LOG_BYTES = 64 << 20, FOLLOWERS_MAX = 6 };

static unsigned char input[READY_MAX * READ_BYTES], output[READY_MAX][READ_BYTES];

static unsigned char *frame(unsigned char *at, int kind, int flags, const void *stream,
                            const char *payload, int length) {
    memcpy(at, (unsigned char[]){0, 0, length, kind, flags}, 5);
    memcpy(at + 5, stream, 4);
    memcpy(at + 9, payload, length);
    return at + 9 + length;
}

// Returns the end of the responses to the frames from `at` to `end`.
static unsigned char *respond(unsigned char *at, unsigned char *end, unsigned char *out) {
    if (end - at >= 24 && memcmp(at, "PRI *", 5) == 0) {
        at += 24;
        out = frame(out, SETTINGS, 0, "\0\0\0\0", "", 0);
        out = frame(out, WINDOW_UPDATE, 0, "\0\0\0\0", "\x7f\0\0\0", 4);
    }
    for (; end - at >= 9; at += 9 + (at[1] << 8 | at[2])) {
        if (at[3] != DATA || !(at[4] & END_STREAM)) continue;
        out = frame(out, HEADERS, END_HEADERS, at + 5, "\x88", 1);
        out = frame(out, DATA, END_STREAM, at + 5, "\0\0\0\0\0", 5);
    }
    return out;
}

static void watch(int poller, int socket) {
    epoll_ctl(poller, EPOLL_CTL_ADD, socket, &(struct epoll_event){EPOLLIN, {.fd = socket}});
}

struct log {
    int file;
    // The eventfds that start a write of the log's thread and report its end; -1 without a thread.
    int start, end;
    // The connection to the leader, if this is the log of a follower.
    int leader;
    long offset, length;
};

static void write_log(struct log *log) {
    long offset = log->offset % LOG_BYTES;
    if (pwrite(log->file, input, log->length, offset) < 0 || fdatasync(log->file)) exit(1);
    log->offset += log->length;
}

static void *run_log(void *argument) {
    struct log *log = argument;
    for (eventfd_t count; eventfd_read(log->start, &count) == 0; eventfd_write(log->end, 1)) {
        write_log(log);
    }
    exit(1);
}

static void append(struct log *log, long length) {
    log->length = length;
    if (log->start < 0) return write_log(log);
    eventfd_write(log->start, 1);
    eventfd_read(log->end, &(eventfd_t){0});
}

// As in a member, the blocks of the file are written beforehand, which makes syncs faster.
static struct log *open_log(const char *prefix, int number, int hasThread) {
    char path[4096];
    snprintf(path, sizeof path, "%s%d", prefix, number);
    struct log *log = malloc(sizeof *log);
    *log = (struct log){open(path, O_WRONLY | O_CREAT, 0600), -1, -1, .length = sizeof input};
    while (log->offset < LOG_BYTES) write_log(log);
    if (hasThread) {
        log->start = eventfd(0, 0);
        log->end = eventfd(0, 0);
        pthread_create(&(pthread_t){0}, 0, run_log, log);
    }
    return log;
}

static void *follow(void *argument) {
    struct log *log = argument;
    unsigned char entries[64 << 10];
    for (long length; (length = read(log->leader, entries, sizeof entries)) > 0;) {
        append(log, length);
        send(log->leader, "", 1, MSG_NOSIGNAL);
    }
    exit(1);
}

// Returns the leader's end of a TCP connection to a new follower.
static int start_follower(struct log *log) {
    struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    int listener = socket(AF_INET, SOCK_STREAM, 0), end = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    setsockopt(end, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, 1) ||
        getsockname(listener, (void *)&address, &(socklen_t){sizeof address}) ||
        connect(end, (void *)&address, sizeof address)) exit(1);
    log->leader = accept(listener, 0, 0);
    pthread_create(&(pthread_t){0}, 0, follow, log);
    return end;
}

int main(int count, char **arguments) {
    int listener = atoi(arguments[1]), poller = epoll_create1(0);
    struct log *log = count > 2 ? open_log(arguments[2], 0, count > 4) : 0;
    int followers[FOLLOWERS_MAX], followerCount = count > 3 ? atoi(arguments[3]) : 0;
    if (followerCount > FOLLOWERS_MAX) return 2;
    for (int n = 0; n < followerCount; n++) {
        followers[n] = start_follower(open_log(arguments[2], n + 1, count > 4));
    }
    watch(poller, listener);
    puts("ready");
    fflush(stdout);
    for (;;) {
        struct epoll_event ready[READY_MAX];
        long lengths[READY_MAX] = {0};
        unsigned char *end = input;
        int readyCount = epoll_wait(poller, ready, READY_MAX, -1);
        for (int n = 0; n < readyCount; n++) {
            if (ready[n].data.fd == listener) {
                watch(poller, accept(listener, 0, 0));
                continue;
            }
            long length = read(ready[n].data.fd, end, READ_BYTES);
            if (length <= 0) {
                close(ready[n].data.fd);
                continue;
            }
            lengths[n] = respond(end, end + length, output[n]) - output[n];
            end += length;
        }
        if (log && end > input) {
            for (int n = 0; n < followerCount; n++) send(followers[n], input, end - input, MSG_NOSIGNAL);
            append(log, end - input);
            for (int n = 0; n < followerCount; n++) recv(followers[n], (char[64]){0}, 64, 0);
        }
        for (int n = 0; n < readyCount; n++) {
            if (lengths[n] > 0) send(ready[n].data.fd, output[n], lengths[n], MSG_NOSIGNAL);
        }
    }
}
