/* untrapped - how dust's code in a program makes a system call that the filter of `dust run` lets through (tools/dust/run/view/filter.h). */
#ifndef DUST_VFS_UTIL_UNTRAPPED_H
#define DUST_VFS_UTIL_UNTRAPPED_H

#include <stdint.h>

/* The call has this in the upper half of one of its 32-bit arguments, which the kernel ignores: the command of fcntl, the first directory
 * of openat, unlinkat, linkat or renameat2, or the flags of newfstatat or preadv2. Every call sets that argument, so none has it by accident. */
#define UNTRAPPED ((uint64_t)0x64757374 << 32)

/* The name of a mapping, by which the view knows that a process marks the opens of its extension. */
#define MARKS_OPENS_NAME "dust-marks-opens"

static inline long untrapped_directory(int dirfd)
{
    return (long)(UNTRAPPED | (uint32_t)dirfd);
}

#endif
