/* locate - finds the point that a restore asks for, within one generation. */
#ifndef DUST_TOOLS_ARCHIVE_LOCATE_H
#define DUST_TOOLS_ARCHIVE_LOCATE_H

#include "tools/dust/archive/core/catalog.h"
#include "tools/dust/archive/core/module.h"

struct located {
    struct point point;   /* the restore ends with its head */
    uint64_t chain_start; /* an older snapshot does not lead there */
    bool is_end;          /* the end of the archive was asked for, or a time after it */

    /* For WANTED_BEFORE: the transaction that matches. */
    uint64_t index, time_us, member;
    unsigned requests;
    char sql[SQL_SHOWN_MAX];
    uint64_t database;
    char name[DATABASE_NAME_MAX + 1]; /* of that, or "" */
    struct vid parent;                /* none if it is a create or a drop */

    /* … and what the search could not see, after it. */
    uint64_t gaps, incomplete_texts;
    uint64_t missing_texts; /* those of the incomplete ones of which nothing was recorded */

    /* … and, from awaited.h, the first index of the file changes that it waited for, or 0. */
    uint64_t files_index;
    bool has_files_changed; /* `point` could not be put before those */

    /* After DUST_NOTFOUND for an index or a time: the oldest point of the generation. */
    uint64_t oldest_index, oldest_time_us;

    /* For WANTED_TIME: why the times cannot be trusted, or "". */
    char doubt[160];
};

/* The catalog's log is not empty. The counts of what could not be seen are added to.
 *
 * DUST_NOTFOUND  the point is not in this generation, but may be in an earlier one
 * DUST_REFUSED   the point is in a gap, or after the end
 * DUST_CORRUPT   an object that is needed to find it is damaged or missing */
int locate(
    struct archive *a, const struct catalog *c, const struct restore_request *r, struct located *out, struct err *e);

/* The beginning of a transaction's SQL. */
void shorten_sql(const struct entry *entry, char out[SQL_SHOWN_MAX]);

#endif
