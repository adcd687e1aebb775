/* racy - a copy that may race with a writer, by one who finds that out afterwards, and then discards it. */
#ifndef DUST_VFS_RACY_H
#define DUST_VFS_RACY_H

#include <stdint.h>
#include <string.h>

#if defined(__SANITIZE_THREAD__)
#define RACES_ARE_REPORTED 1 /* also those that are harmless */
#else
#define RACES_ARE_REPORTED 0
#endif

static inline void copy_racy(void *dst, const void *src, size_t n)
{
#if RACES_ARE_REPORTED
    for (size_t i = 0; i < n; i++) {
        __atomic_store_n((uint8_t *)dst + i, __atomic_load_n((const uint8_t *)src + i, __ATOMIC_RELAXED), __ATOMIC_RELAXED);
    }
#else
    memcpy(dst, src, n);
#endif
}

#endif
