// The least that a gRPC server has to do: responds to every request with the same bytes, on one thread,
// with one read and one write for each connection that is ready. Its CPU time is that of the kernel.
// Usage: floor LISTENING_DESCRIPTOR [LOG]
// With LOG, the requests of each iteration are written to that file and synced before the responses.
// Only for Tests/LoadGenerator: a read must end with a frame, which small requests on loopback do.

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { DATA = 0, HEADERS = 1, SETTINGS = 4, WINDOW_UPDATE = 8, END_STREAM = 1, END_HEADERS = 4 };
enum { READY_MAX = 128, READ_BYTES = 4096, LOG_BYTES = 64 << 20 };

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

int main(int count, char **arguments) {
    int listener = atoi(arguments[1]), poller = epoll_create1(0);
    int log = count > 2 ? open(arguments[2], O_WRONLY | O_CREAT, 0600) : -1;
    watch(poller, listener);
    for (long logged = 0;;) {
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
        if (log >= 0 && end > input) {
            if (pwrite(log, input, end - input, logged % LOG_BYTES) < 0 || fdatasync(log)) return 1;
            logged += end - input;
        }
        for (int n = 0; n < readyCount; n++) {
            if (lengths[n] > 0) send(ready[n].data.fd, output[n], lengths[n], MSG_NOSIGNAL);
        }
    }
}
