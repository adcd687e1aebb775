/* dropped_copies - finds the files that dust has kept of deleted databases: NAME-dropped-ID and NAME-dropped-ID.N. Any thread. */
#ifndef DUST_TOOLS_COMMON_DROPPED_COPIES_H
#define DUST_TOOLS_COMMON_DROPPED_COPIES_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

struct dropped_copy {
    const char *path;
    struct stat st;
};

/* Visits those below the directory, until clock_ms() reaches `until_ms`. `first` is the member's first database. */
void dropped_copies_visit(const char *first, const char *directory, uint64_t until_ms,
    void (*visit)(void *ctx, const struct dropped_copy *copy), void *ctx);

/* At the start of `dust run --data`. It records the copies that the member has made without a record (vfs/paths/path_kind.h). */
void dropped_copies_begin_records(const char *first, const char *directory, bool is_new_member);

#endif
