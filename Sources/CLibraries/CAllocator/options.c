// The options of jemalloc, which replaces malloc in the portable program (jemalloc(3), "Tuning"). The
// variable MALLOC_CONF overrides them.
//
// jemalloc's page size is not an option, and it aborts on a kernel with larger pages. Debian builds it
// with 64 KiB for arm64, which fits every kernel; packages/test_hosts.py checks that.
const char *malloc_conf =
    // Threads have caches of their own. Further arenas took 5 MB, and saved no CPU time.
    "narenas:1,"
    // Free pages return to the system after a second instead of ten.
    "dirty_decay_ms:1000,"
    // CentOS uses huge pages by default, of which a single allocation would keep 2 MB resident.
    "thp:never";
