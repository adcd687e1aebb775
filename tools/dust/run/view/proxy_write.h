/* proxy_write - makes a caller's write, pwrite, writev, pwritev or pwritev2 in its place. `flags` are those of its descriptor. Any
 * thread. */
#ifndef DUST_TOOLS_VIEW_PROXY_WRITE_H
#define DUST_TOOLS_VIEW_PROXY_WRITE_H

#include "tools/dust/run/view/caller.h"

/* Does the write flush its data, because of the descriptor's flags or its own? */
bool proxy_write_is_synchronous(const struct caller *c, int flags);

/* Returns an answer. With ANSWER_PASS the data is written too, and the kernel is to write it again in order to move the offset. */
int64_t proxy_write(const struct caller *c, int flags);

/* The same for sendfile or copy_file_range between two regular files. It never returns ANSWER_PASS. */
int64_t proxy_copy(const struct caller *c, int from, int to);

#endif
