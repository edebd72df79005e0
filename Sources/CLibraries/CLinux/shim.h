// Linux functions that Swift's Glibc module lacks because it is built without _GNU_SOURCE. Declared
// here without their headers, which belong to that module.
#ifndef CLINUX_SHIM_H
#define CLINUX_SHIM_H
struct timespec;

// Waits for a semaphore (a `sem_t`) until a deadline on the given clock.
int sem_clockwait(void *semaphore, int clock, const struct timespec *deadline);
int fallocate(int descriptor, int mode, long offset, long length);
// Starts to write a part of a file to the device. The flag SYNC_FILE_RANGE_WRITE is 2.
int sync_file_range(int descriptor, long offset, long count, unsigned int flags);
int fsetxattr(int descriptor, const char *name, const void *value, unsigned long bytes, int flags);
long fgetxattr(int descriptor, const char *name, void *value, unsigned long bytes);
int pthread_setname_np(unsigned long thread, const char *name);
// Stores the CPU affinity of a process in `mask`, a `cpu_set_t` of any size.
int sched_getaffinity(int process, unsigned long bytes, void *mask);
// Sets the sources of one database of nsswitch.conf(5), such as "hosts". Returns -1 if `sources`
// cannot be parsed.
int __nss_configure_lookup(const char *database, const char *sources);
#endif
