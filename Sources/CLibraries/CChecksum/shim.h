// The processor's instruction for CRC-32C. Swift cannot compile a single function for an extension
// of the instruction set, and the program must also run on processors without it.
#ifndef CCHECKSUM_SHIM_H
#define CCHECKSUM_SHIM_H
#ifdef __x86_64__
#include <cpuid.h>

static inline _Bool crc32c_is_supported(void) {
    unsigned int eax, ebx, ecx, edx;
    return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2);
}

static inline unsigned long long crc32c_word(const unsigned char *bytes) {
    unsigned long long word;
    __builtin_memcpy(&word, bytes, 8);
    return word;
}

// Advances the register `crc` over `count` bytes, which need not be aligned.
__attribute__((target("sse4.2"), noinline)) static inline unsigned int
crc32c_advance(unsigned int crc, const void *start, long count) {
    const unsigned char *bytes = start;
    for (; count >= 8; bytes += 8, count -= 8) crc = __builtin_ia32_crc32di(crc, crc32c_word(bytes));
    for (; count > 0; bytes++, count--) crc = __builtin_ia32_crc32qi(crc, *bytes);
    return crc;
}

struct crc32c_lanes {
    unsigned int first, second, third;
};

// Advances three registers over three adjacent lanes of `count` bytes, a multiple of 8. The first
// starts as `crc`, the others as 0. The instruction takes three cycles, but one can begin in each.
__attribute__((target("sse4.2"), noinline)) static inline struct crc32c_lanes
crc32c_advance_lanes(unsigned int crc, const void *start, long count) {
    const unsigned char *bytes = start;
    unsigned long long first = crc, second = 0, third = 0;
    for (const unsigned char *end = bytes + count; bytes < end; bytes += 8) {
        first = __builtin_ia32_crc32di(first, crc32c_word(bytes));
        second = __builtin_ia32_crc32di(second, crc32c_word(bytes + count));
        third = __builtin_ia32_crc32di(third, crc32c_word(bytes + 2 * count));
    }
    return (struct crc32c_lanes){first, second, third};
}
#endif
#endif
