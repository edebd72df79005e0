// The handler of fatal signals. The record has code addresses, but no data of the process.
#define _GNU_SOURCE
#include "crash_report.h"

#include <execinfo.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { FILES_MAX = 8, FRAMES_MAX = 64, HANDLER_STACK_BYTES = 128 * 1024, WRITE_SECONDS = 3 };

// A trap of Swift is SIGILL on x86-64, and SIGTRAP on ARM.
static const struct {
    int number;
    const char *name;
} fatal_signals[] = {
    {SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"},   {SIGILL, "SIGILL"}, {SIGTRAP, "SIGTRAP"},
    {SIGFPE, "SIGFPE"},   {SIGABRT, "SIGABRT"}, {SIGSYS, "SIGSYS"},
};
enum { SIGNAL_COUNT = sizeof fatal_signals / sizeof fatal_signals[0] };

// Facts about the program, collected in advance because the handler cannot look them up. They are
// written before other threads start, as is `handler_stack`.
static struct {
    const char *version;
    const unsigned char *build_id;
    size_t build_id_bytes;
    // The address at which the program is loaded, and the end of its segments.
    uintptr_t base, end;
} program;
static const char *_Atomic bus_error_mark;
// An element is written before `file_count` includes it, and the handler reads the count first.
static const char *files[FILES_MAX];
static atomic_int file_count;
static atomic_bool uses_standard_output;
static pthread_key_t handler_stack;

// The thread that writes the record; only it uses the variables below.
static atomic_long reporter;
static volatile sig_atomic_t crash_signal, is_unwinding;
static sigjmp_buf damaged_stack;
static void *frames[FRAMES_MAX];
static char record[4096];
static size_t record_length;

// MARK: The record

static void append(const char *text) {
    while (*text && record_length < sizeof record) record[record_length++] = *text++;
}

// Appends a number with at least `width` digits, and then `suffix`.
static void append_number(uint64_t number, unsigned radix, int width, const char *suffix) {
    char digits[24] = {0};
    char *first = digits + sizeof digits - 1;
    for (; number > 0 || width > 0; number /= radix, width--) {
        *--first = "0123456789abcdef"[number % radix];
    }
    append(first);
    append(suffix);
}

static unsigned days_of_month(unsigned year, unsigned month) {
    if (month == 2) return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) ? 29 : 28;
    return month == 4 || month == 6 || month == 9 || month == 11 ? 30 : 31;
}

// Appends the time in the format of RFC 3339. The C library's date functions cannot be used in a
// signal handler, because they take a lock.
static void append_time(void) {
    struct timespec now = {0};
    clock_gettime(CLOCK_REALTIME, &now);
    uint64_t seconds = now.tv_sec, days = seconds / 86400;
    unsigned year = 1970, month = 1;
    while (days >= days_of_month(year, month)) {
        days -= days_of_month(year, month);
        year += month / 12;
        month = month % 12 + 1;
    }
    append_number(year, 10, 4, "-");
    append_number(month, 10, 2, "-");
    append_number(days + 1, 10, 2, "T");
    append_number(seconds / 3600 % 24, 10, 2, ":");
    append_number(seconds / 60 % 60, 10, 2, ":");
    append_number(seconds % 60, 10, 2, ".");
    append_number(now.tv_nsec / 1000, 10, 6, "Z");
}

static void append_thread_name(void) {
    char name[17] = {0};
    prctl(PR_GET_NAME, name);
    for (char *letter = name; *letter; letter++) {
        if (*letter < ' ' || *letter > '~' || *letter == '"' || *letter == '\\') *letter = '?';
    }
    append(name);
}

// Appends a code address, relative to the program's load address so that it matches the symbol file.
// An address in a shared library is appended unchanged.
static void append_address(uintptr_t address) {
    bool is_own = address >= program.base && address < program.end;
    append("0x");
    append_number(is_own ? address - program.base : address, 16, 1, "");
}

static uintptr_t program_counter(const ucontext_t *context) {
#if defined(__x86_64__)
    return context->uc_mcontext.gregs[REG_RIP];
#elif defined(__aarch64__)
    return context->uc_mcontext.pc;
#elif defined(__powerpc64__)
    return context->uc_mcontext.regs->nip;
#else
    return context->uc_mcontext.psw.addr;
#endif
}

// Appends the instruction that has failed, and the calls that led to it.
static void append_stack(uintptr_t failed) {
    append_address(failed);
    // If the stack is corrupted, the unwinder crashes too. The frames before that are kept.
    if (sigsetjmp(damaged_stack, 0) == 0) {
        is_unwinding = true;
        backtrace(frames, FRAMES_MAX);
    }
    is_unwinding = false;
    bool is_caller = false;
    for (int place = 0; place < FRAMES_MAX && frames[place]; place++) {
        if (is_caller) {
            append(" ");
            // A return address may belong to the line after the call.
            append_address((uintptr_t)frames[place] - 1);
        }
        // The first frames are those of this handler.
        is_caller = is_caller || (uintptr_t)frames[place] == failed;
    }
}

static void make_record(const siginfo_t *signal, const ucontext_t *context) {
    append("{\"level\":\"fatal\",\"ts\":\"");
    append_time();
    append("\",\"msg\":\"the program has crashed\",\"signal\":\"");
    for (int place = 0; place < SIGNAL_COUNT; place++) {
        if (fatal_signals[place].number == signal->si_signo) append(fatal_signals[place].name);
    }
    // Signals of the kernel have a positive code.
    if (signal->si_code > 0) {
        append("\",\"fault-address\":\"0x");
        append_number((uintptr_t)signal->si_addr, 16, 1, "");
    } else {
        append("\",\"sender-pid\":\"");
        append_number(signal->si_pid, 10, 1, "");
    }
    append("\",\"thread\":\"");
    append_thread_name();
    append("\",\"thread-id\":\"");
    append_number(reporter, 10, 1, "\",\"version\":\"");
    append(program.version);
    append("\",\"build-id\":\"");
    for (size_t place = 0; place < program.build_id_bytes; place++) {
        append_number(program.build_id[place], 16, 2, "");
    }
    append("\",\"stack\":\"");
    append_stack(program_counter(context));
    append("\"}\n");
}

// Writes the record to all destinations. Errors are ignored: there is no other place to report them.
static void write_record(void) {
    for (int place = 0; place < file_count; place++) {
        int file = open(files[place], O_WRONLY | O_APPEND | O_NONBLOCK);
        if (file >= 0) (void)!write(file, record, record_length);
    }
    (void)!write(STDERR_FILENO, record, record_length);
    if (uses_standard_output) (void)!write(STDOUT_FILENO, record, record_length);
}

// MARK: The handler

static void exit_without_record(int unused) { _exit(128 + crash_signal); }

static void handle(int number, siginfo_t *information, void *context) {
    long thread = syscall(SYS_gettid), first = 0;
    if (!atomic_compare_exchange_strong(&reporter, &first, thread)) {
        if (first == thread && is_unwinding) siglongjmp(damaged_stack, 1);
        // The other thread ends the process.
        while (first != thread) pause();
    } else {
        // A pipe that is not read must not keep a broken member alive.
        crash_signal = number;
        signal(SIGALRM, exit_without_record);
        alarm(WRITE_SECONDS);
        if (number == SIGBUS && bus_error_mark) open(bus_error_mark, O_WRONLY | O_CREAT, 0600);
        make_record(information, context);
        write_record();
    }
    signal(number, SIG_DFL);
    raise(number);
    // Process 1 of a container does not receive its own signals, but a fault that recurs ends it.
    bool recurs = information->si_code > 0 && number != SIGSYS && number != SIGTRAP;
    if (!recurs) _exit(128 + number);
}

// MARK: Preparation

static void find_build_id(const ElfW(Phdr) *segment) {
    const char *note = (const char *)(program.base + segment->p_vaddr);
    const char *end = note + segment->p_memsz;
    while (note + sizeof(ElfW(Nhdr)) <= end) {
        const ElfW(Nhdr) *head = (const ElfW(Nhdr) *)note;
        const char *name = (const char *)(head + 1);
        const char *content = name + ((head->n_namesz + 3) & ~3u);
        if (head->n_type == NT_GNU_BUILD_ID && strcmp(name, "GNU") == 0) {
            program.build_id = (const unsigned char *)content;
            program.build_id_bytes = head->n_descsz;
        }
        note = content + ((head->n_descsz + 3) & ~3u);
    }
}

// A callback of dl_iterate_phdr. It inspects only the first loaded object, which is the program.
static int inspect_program(struct dl_phdr_info *object, size_t size, void *unused) {
    program.base = object->dlpi_addr;
    for (int place = 0; place < object->dlpi_phnum; place++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[place];
        uintptr_t end = program.base + segment->p_vaddr + segment->p_memsz;
        if (segment->p_type == PT_LOAD && end > program.end) program.end = end;
        if (segment->p_type == PT_NOTE) find_build_id(segment);
    }
    return 1;
}

static void release_stack(void *memory) {
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(memory, HANDLER_STACK_BYTES);
}

void crash_report_prepare_thread(void) {
    // Tests start threads without installing the handler.
    if (!program.version || pthread_getspecific(handler_stack)) return;
    void *memory = mmap(
        NULL, HANDLER_STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) return;
    sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = HANDLER_STACK_BYTES}, NULL);
    pthread_setspecific(handler_stack, memory);
}

void crash_report_install(const char *version) {
    program.version = strdup(version);
    dl_iterate_phdr(inspect_program, NULL);
    // The first call may load the unwinder, which allocates memory.
    backtrace(&(void *){NULL}, 1);
    pthread_key_create(&handler_stack, release_stack);
    crash_report_prepare_thread();
    struct sigaction action = {
        .sa_sigaction = handle, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    for (int place = 0; place < SIGNAL_COUNT; place++) {
        sigaction(fatal_signals[place].number, &action, NULL);
    }
}

void crash_report_add_standard_output(void) { uses_standard_output = true; }

void crash_report_add_file(const char *path) {
    if (file_count == FILES_MAX) return;
    files[file_count] = strdup(path);
    file_count++;
}

void crash_report_mark_bus_error(const char *path) { bus_error_mark = strdup(path); }
