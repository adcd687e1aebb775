/* filter - the seccomp filter that hands a program's calls on its database to `dust run`.
 *
 * A filter sees only the numbers in a call. So the view's descriptors come from a few blocks of high numbers, and other reads
 * and writes cost nothing. The last block ends at the limit on open files. A descriptor of the program's own in a block works
 * too, but more slowly. */
#ifndef DUST_TOOLS_VIEW_FILTER_H
#define DUST_TOOLS_VIEW_FILTER_H

#include <linux/filter.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/run/view/range.h"
#include "vfs/util/err.h"

#define FILTER_BLOCKS_MAX 6

#define FILTER_LISTING_BYTES 16384 /* a listing with a smaller buffer is trapped (listing.h) */

/* The values of --trap. */
enum filter_scope {
    FILTER_ALL,    /* every open, unless the preloaded library has marked it (untrapped.h). There is no io_uring */
    FILTER_SQLITE, /* opens for writing, and those with SQLite's flags */
};

struct filter {
    int blocks[FILTER_BLOCKS_MAX]; /* the first descriptor of each, in the order in which they are used */
    int n_blocks, block_size;
    int first, limit;   /* of all descriptors in them */
    bool traps_flushes; /* of any file (flushes.h) */
    struct sock_fprog program;
};

/* Returns one of dust's codes. */
int filter_make(struct filter *f, enum filter_scope scope, bool traps_flushes, struct err *e);

/* Puts the calling process, which has one thread, under the filter. Returns the listener, or -1 with errno. */
int filter_install(const struct filter *f);

/* Can this machine do all that is needed? It tries that on a child process. Returns one of dust's codes. */
int filter_try(const struct filter *f, struct err *e);

/* Is this architecture, as the kernel reports it, the 32-bit one of this machine? The filter traps only its opens. *call
 * then becomes this machine's number for the same call. */
bool filter_translate(uint32_t architecture, long *call);

enum range filter_range_of(const struct filter *f, int fd);

#endif
