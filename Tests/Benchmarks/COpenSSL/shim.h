#include <openssl/err.h>
#include <openssl/ssl.h>
// Swift's Glibc lacks this header.
#include <sys/epoll.h>
