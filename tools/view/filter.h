/* filter - the seccomp filter that hands a program's calls on its database to `dust run`.
 *
 * A filter sees only the numbers in a call. So the view's descriptors come from three ranges of high numbers, and other
 * reads and writes cost nothing. A descriptor of the program's own in these ranges works too, but more slowly. */
#ifndef DUST_TOOLS_VIEW_FILTER_H
#define DUST_TOOLS_VIEW_FILTER_H

#include <linux/filter.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

enum range { RANGE_DATABASE, RANGE_LOG, RANGE_INDEX, RANGES, RANGE_NONE = RANGES };

struct filter {
    int first, count; /* the first descriptor of the first range, and the length of each */
    struct sock_fprog usual;
    struct sock_fprog hiding; /* it also has every call that can tell whether a file exists */
};

/* Returns one of dust's codes. */
int filter_make(struct filter *f, struct err *e);

/* Puts the calling process, which has one thread, under the filter. Returns the listener, or -1 with errno. */
int filter_install(const struct filter *f, bool is_hiding);

/* Can this machine do all that is needed? It tries that on a child process. Returns one of dust's codes. */
int filter_try(const struct filter *f, struct err *e);

/* Is this architecture, as the kernel reports it, the 32-bit one of this machine? The filter traps only its opens. *call
 * then becomes this machine's number for the same call. */
bool filter_translate(uint32_t architecture, long *call);

static inline int filter_range_start(const struct filter *f, enum range range)
{
    return f->first + (int)range * f->count;
}

static inline enum range filter_range_of(const struct filter *f, int fd)
{
    return fd >= f->first && fd < filter_range_start(f, RANGES) ? (enum range)((fd - f->first) / f->count) : RANGE_NONE;
}

#endif
