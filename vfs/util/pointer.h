/* pointer - lists of what is looked up by an address: a program may have thousands of connections, and asks for one
 * with each statement. */
#ifndef DUST_VFS_POINTER_H
#define DUST_VFS_POINTER_H

#include <stdint.h>

#ifndef POINTER_LISTS /* the simulation has one, so that no run depends on an address */
#define POINTER_LISTS 256u
#endif

/* In which of them it is. */
static inline unsigned pointer_list(const void *p)
{
    return (unsigned)(((uint64_t)(uintptr_t)p * 0x9e3779b97f4a7c15u) >> 56) % POINTER_LISTS;
}

#endif
