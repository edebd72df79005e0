// The processor's instruction for CRC-32C. Swift cannot compile a single function for an extension
// of the instruction set, and the program must also run on processors without it.
#ifndef CCHECKSUM_SHIM_H
#define CCHECKSUM_SHIM_H

#if defined(__x86_64__)
#include <cpuid.h>

#define CRC32C_EXTENSION "sse4.2"
#define CRC32C_ADD_BYTE __builtin_ia32_crc32qi
#define CRC32C_ADD_WORD __builtin_ia32_crc32di

static inline _Bool crc32c_is_supported(void) {
    unsigned int eax, ebx, ecx, edx;
    return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2);
}
#elif defined(__aarch64__)
#include <asm/hwcap.h>
#include <linux/auxvec.h>

// The extension is optional in ARMv8.0.
#define CRC32C_EXTENSION "crc"
#define CRC32C_ADD_BYTE __builtin_arm_crc32cb
#define CRC32C_ADD_WORD __builtin_arm_crc32cd

// Declared without its header, which includes others that belong to Swift's Glibc module.
unsigned long getauxval(unsigned long type);

static inline _Bool crc32c_is_supported(void) { return getauxval(AT_HWCAP) & HWCAP_CRC32; }
#endif

#ifdef CRC32C_EXTENSION
static inline unsigned long long crc32c_word(const unsigned char *bytes) {
    unsigned long long word;
    __builtin_memcpy(&word, bytes, 8);
    return word;
}

// Advances the register `crc` over `count` bytes, which need not be aligned.
__attribute__((target(CRC32C_EXTENSION), noinline)) static inline unsigned int
crc32c_advance(unsigned int crc, const void *start, long count) {
    const unsigned char *bytes = start;
    for (; count >= 8; bytes += 8, count -= 8) crc = CRC32C_ADD_WORD(crc, crc32c_word(bytes));
    for (; count > 0; bytes++, count--) crc = CRC32C_ADD_BYTE(crc, *bytes);
    return crc;
}

struct crc32c_lanes {
    unsigned int first, second, third;
};

// Advances three registers over three adjacent lanes of `count` bytes, a multiple of 8. The first
// starts as `crc`, the others as 0. The instruction takes up to three cycles, but one can begin in
// each.
__attribute__((target(CRC32C_EXTENSION), noinline)) static inline struct crc32c_lanes
crc32c_advance_lanes(unsigned int crc, const void *start, long count) {
    const unsigned char *bytes = start;
    unsigned long long first = crc, second = 0, third = 0;
    // The processor's own prefetching does not follow short lanes. An invalid address is harmless.
    for (long ahead = 0; ahead < 3 * count; ahead += 64) {
        __builtin_prefetch((const void *)((unsigned long)start + 2048 + ahead));
    }
    for (const unsigned char *end = bytes + count; bytes < end; bytes += 8) {
        first = CRC32C_ADD_WORD(first, crc32c_word(bytes));
        second = CRC32C_ADD_WORD(second, crc32c_word(bytes + count));
        third = CRC32C_ADD_WORD(third, crc32c_word(bytes + 2 * count));
    }
    return (struct crc32c_lanes){first, second, third};
}
#endif
#endif
